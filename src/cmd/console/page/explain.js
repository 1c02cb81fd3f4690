// SPDX-License-Identifier: Apache-2.0
// Why an identity is or is not issued, drawn as a chain from each of its entries to the server.
import {pollAudited} from "./api.js";
import {card, empty, failure, h, href, link, prose, sentence, whenLoaded} from "./dom.js";
import {capitalized, number, relative, spiffeId} from "./format.js";

const PARTS = {entry: "Entry", parent: "Parent", alias: "Node alias", agent: "Agent", workload: "Workload",
  bundle: "Bundle", server: "Server"};
const LINKS = {ok: ["good", "✓"], note: ["warn", "!"], broken: ["bad", "✕"], unknown: ["quiet", "?"]};

function subject(step) {
  const text = spiffeId(step.subject);
  if (step.entry_id) return link("entry", {id: step.entry_id}, text);
  return step.part === "agent" && step.link === "ok" && step.subject ? link("agent", {id: step.subject}, text) : text;
}

function cause({event, time_ms, by, change, note}, subject) {
  return h("p", capitalized(event), " ", relative(time_ms / 1000), " by ", h("span.author", by),
    " in change ", link("change", {number: change, q: subject}, `#${change}`), note && [": ", h("bdi.words", note)]);
}

// The heading of the link already names the entry or the agent.
function finding(step) {
  const names = [[`entry ${step.entry_id} `, "the entry "], [`node entry ${step.entry_id} `, "the entry "],
    [`agent ${step.subject} `, "the agent "]];
  const [long, short] = names.find(([name]) => step.finding.startsWith(name)) ?? ["", ""];
  return [h(`p.finding.${LINKS[step.link][0]}`, sentence(short + step.finding.slice(long.length))),
    step.cause && cause(step.cause, step.subject), step.remedy && h("p.fix", prose(step.remedy))];
}

// Consecutive steps about the same thing form one link.
function groupSteps(steps) {
  const groups = [], key = step => [step.part, step.subject, step.entry_id].join(" ");
  for (const step of steps) {
    if (groups.length > 0 && key(groups.at(-1)[0]) === key(step)) groups.at(-1).push(step);
    else groups.push([step]);
  }
  return groups;
}

function chainLink(steps) {
  const worst = steps.findLast(step => step.link !== "ok") ?? steps[0];
  const [tone, mark] = LINKS[worst.link];
  return h(`li.${tone}`, h("span.part", PARTS[worst.part]),
    h("span.mark", {role: "img", "aria-label": worst.link}, mark),
    h("div", worst.subject && h("p.subject", subject(steps[0])), steps.map(finding)));
}

function explanation(result, hasSelectors) {
  const {chains} = result;
  const caveat = result.issued && !hasSelectors && chains[0][0].entry_id &&
    "Only workloads with all of the entry's selectors get it.";
  const [tone, verdict] = result.issued ? ["good", "Issued"] : result.unknown ? ["warn", "Unknown"] : ["bad", "Not issued"];
  return [
    h(`section.verdict.${tone}`, h("div.headline",
      h("h1", verdict), spiffeId(result.spiffe_id), caveat && h("p.quiet", caveat))),
    chains.map((steps, i) => card(result.total > 1 ? `Chain ${i + 1} of ${number(result.total)}` : "Chain", "",
      h("ol.chain", groupSteps(steps).map(chainLink)))),
    result.total > chains.length && h("p.note", prose("`trefoil explain` prints all chains.")),
    result.pods.length > 0 && card("Pods that request this SPIFFE ID and have no entry", "", result.pods.map(pod =>
      h("p.note", h("strong", `${pod.namespace}/${pod.pod}`), ` in cluster ${pod.cluster}: ${pod.reason}. `,
        prose(pod.remedy)))),
  ];
}

function field(tag, name, label, placeholder, value) {
  const input = h(tag, {name, placeholder, spellcheck: "false", autocomplete: "off"});
  input.value = value;
  return h("label", label, input);
}

export function explainView({parameters, signal, redraw}) {
  const form = h("form.controls",
    field("input", "spiffe", "SPIFFE ID or path", "/web", parameters.get("id") ?? ""),
    field("input", "agent", "Agent's name or ID (optional)", "any agent", parameters.get("agent") ?? ""),
    field("textarea", "selectors", "Workload selectors (optional, one per line)", "unix:uid:1000",
      parameters.getAll("selector").join("\n")),
    h("button", "Explain"));
  const answer = parameters.get("id") && pollAudited("explain", [...parameters], {signal, redraw});

  form.addEventListener("submit", event => {
    const value = name => form.elements[name].value.trim();
    const target = href("explain", [["id", value("spiffe")], ["agent", value("agent")],
      ...value("selectors").split("\n").map(line => ["selector", line.trim()])]);
    event.preventDefault();
    if (target !== location.hash) location.hash = target;
    else if (answer) answer.refresh();
  });

  function render() {
    if (!answer) return empty("Enter a SPIFFE ID to see why it is or is not issued.");
    if (answer.data) return whenLoaded(answer, result => explanation(result, parameters.has("selector")));
    if (answer.code === "PermissionDenied") return failure(answer);
    return empty(answer.error ? `Cannot explain this identity: ${answer.error}` : "Checking…");
  }

  return {title: "Explain", controls: form, render};
}
