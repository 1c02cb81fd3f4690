// SPDX-License-Identifier: Apache-2.0
// Polls the status, says how current it is, and shows the view that the URL's fragment names.
//
// A view is a function of {parameters, signal, redraw}. It starts its own requests, which end when `signal` aborts,
// and returns {title, render(status), controls}. `controls` is optional, and is not redrawn while the view is open.
import {accessView, userBadge} from "./access.js";
import {get, sleep, takeToken} from "./api.js";
import {authoritiesView} from "./authorities.js";
import {clusterView, forgetStatus, healthTone, recordStatus} from "./cluster.js";
import {clipped, h, link, prose, setConnection, state, update} from "./dom.js";
import {explainView} from "./explain.js";
import {duration} from "./format.js";
import {changeView, historyView} from "./history.js";
import {overviewView} from "./overview.js";
import {agentView, agentsView, entriesView, entryView} from "./records.js";
import {refusalsView} from "./refusals.js";

// Each view with the tab that it belongs to.
const VIEWS = new Map([
  ["", [overviewView, ""]],
  ["cluster", [clusterView, "cluster"]],
  ["authorities", [authoritiesView, "cluster"]],
  ["entries", [entriesView, "entries"]],
  ["entry", [entryView, "entries"]],
  ["agents", [agentsView, "agents"]],
  ["agent", [agentView, "agents"]],
  ["history", [historyView, "history"]],
  ["change", [changeView, "history"]],
  ["explain", [explainView, "explain"]],
  ["refused", [refusalsView, "refused"]],
  ["access", [accessView, "access"]],
]);
const SLOW_MS = 3000, REQUEST_TIMEOUT_MS = 10000;

const element = id => document.getElementById(id);
let view, openedBy, leaveView = new AbortController();
let wantedScroll = 0, shownHash = "#/";
let reading = {}, status = null, statusTime = 0, access;

// Returns {label, text} if the page does not show current data.
function trouble() {
  const shown = status ? ` The page shows data from ${duration((Date.now() - statusTime) / 1000)} ago.` : "";
  if (reading.lost === "token") {
    return {label: "No access",
      text: prose("This page has no valid token. Open the complete URL that `trefoil console` printed.")};
  }
  if (reading.lost) {
    return {label: "Disconnected", text: prose("The console command has exited or is unreachable. " +
      "Run `trefoil console` again, and open the new URL." + shown)};
  }
  if (reading.code === "Unauthenticated") {
    return {label: "Logged out", text: `Your login is no longer valid: ${reading.error}. Log in to continue.`};
  }
  if (reading.code === "PermissionDenied") return {label: "No access", text: `Access is denied: ${reading.error}.`};
  if (reading.error) {
    return {label: "Stale", text: `Cannot get the status from any server: ${reading.error}.${shown} Retrying…`};
  }
  return reading.busy_ms > SLOW_MS ? {label: "Stale", text: `Waiting for a server to answer.${shown}`} : null;
}

function redraw() {
  const problem = trouble();
  const noQuorum = status?.quorum === false && "The cluster has no quorum. This is the state as " +
    `${status.node} last knew it.`;
  const degraded = status && healthTone(status) !== "good" && ![overviewView, clusterView].includes(openedBy) &&
    [`The ${status.members ? "cluster" : "server"} is ${status.health}. `, link("cluster", {}, "See the problems")];
  const message = problem ? problem.text : noQuorum || degraded;
  const current = status && reading.age_ms < 2 * SLOW_MS;
  document.body.classList.toggle("stale", problem !== null);
  document.title = [view.title, status?.trust_domain, "Trefoil"].filter(Boolean).join(" · ");
  update(element("domain"), status && clipped(status.trust_domain));
  update(element("role"), status && userBadge(status));
  update(element("live"), problem ? state("bad", problem.label)
    : current ? state("good", clipped(status.node ? `Live from ${status.node}` : "Live"))
      : state("quiet", "Connecting"));
  update(element("banner"), message && h("p", message));
  update(element("view"), (status || !problem) && view.render(status));
  if (wantedScroll > 0) scrollTo(0, wantedScroll); // a view grows as its data arrives
  if (scrollY >= wantedScroll - 1) wantedScroll = 0;
}

function navigate() {
  takeToken(reading.lost === "token" ? shownHash : "#/");
  shownHash = location.hash || "#/";
  const [, name = "", query = ""] = /^#\/([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  const [open, tab] = VIEWS.get(name) ?? VIEWS.get("");
  // A form that submits is replaced, and its field must keep the focus for those who use the keyboard.
  const field = open === openedBy && document.activeElement.name;
  openedBy = open;
  leaveView.abort();
  leaveView = new AbortController();
  view = open({parameters: new URLSearchParams(query), signal: leaveView.signal, redraw});
  for (const anchor of document.querySelectorAll("nav a")) {
    anchor.ariaCurrent = anchor.hash === `#/${tab}` ? "page" : null;
  }
  element("controls").replaceChildren(view.controls ?? "");
  element("view").replaceChildren();
  const fields = [...element("controls").querySelectorAll("[name]")];
  (fields.find(({name}) => name === field) ?? fields[0])?.focus();
  scrollTo(0, 0);
  wantedScroll = history.state?.scroll ?? 0;
  redraw();
}

// When the user's access changes, the page drops all that it has read, and the view asks again.
function checkAccess() {
  if (reading.lost === "command") return;
  const previous = access;
  access = `${reading.access_version} ${["Unauthenticated", "PermissionDenied"].includes(reading.code)}`;
  if (previous === undefined || previous === access) return;
  status = null;
  setConnection(null);
  forgetStatus();
  navigate();
}

async function watchStatus() {
  for (let first = true; ; first = false) {
    if (first || !document.hidden) {
      if (reading.lost === "token") takeToken(); // another tab may have stored a new one
      reading = await get("status", {}, AbortSignal.timeout(REQUEST_TIMEOUT_MS));
      checkAccess();
      if (reading.data) {
        status = reading.data;
        setConnection(status.connection);
        statusTime = Date.now() - reading.age_ms;
        if (!trouble() && reading.age_ms < 2 * SLOW_MS) recordStatus(status);
      }
      redraw();
    }
    await sleep(status || trouble() ? 1000 : 150);
  }
}

// The browser would restore the position before the view has its data.
history.scrollRestoration = "manual";
addEventListener("click", () => history.replaceState({scroll: scrollY}, ""), {capture: true});
for (const event of ["wheel", "touchstart", "keydown"]) addEventListener(event, () => wantedScroll = 0);
addEventListener("hashchange", navigate);
navigate();
watchStatus();
