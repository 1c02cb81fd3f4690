// SPDX-License-Identifier: Apache-2.0
// Entries and agents: the searchable lists, and the details of one record. The command does the searching and paging.
import {poll} from "./api.js";
import {card, chips, empty, facts, h, href, link, prose, quiet, state, table, tag, whenLoaded} from "./dom.js";
import {count, duration, moment, number, relative, spiffeId, spiffePath} from "./format.js";
import {entryHistory} from "./history.js";

const TYPING_PAUSE_MS = 120, SELECTORS_SHOWN = 3;
const AGENT_TONES = {connected: "good", disconnected: "warn", expired: "bad", banned: "bad", unknown: "quiet"};

function someSelectors({selectors}) {
  const more = selectors.length - SELECTORS_SHOWN;
  return [chips(selectors.slice(0, SELECTORS_SHOWN)), more > 0 && quiet(`and ${number(more)} more`)];
}

function entryTags(entry) {
  const expired = entry.expires_at > 0 && entry.expires_at <= Date.now() / 1000;
  return [entry.alias && tag("quiet", "node alias"), entry.admin && tag("warn", "admin"),
    entry.downstream && tag("warn", "downstream"), entry.federates_with.length > 0 && tag("info", "federated"),
    entry.store_svid && tag("quiet", "stored"), expired && tag("bad", "expired")];
}

const agentState = agent => state(AGENT_TONES[agent.state], agent.state);

// --- lists ---

const ENTRIES = {
  name: "entries",
  title: "Entries",
  one: "entry",
  hint: "Search SPIFFE IDs, parent IDs, selectors, DNS names, hints and entry IDs",
  filters: {workload: "Workloads", alias: "Node aliases", admin: "Admin", downstream: "Downstream",
    federated: "Federated"},
  none: "There are no entries yet. Create one with `trefoil entry create`.",
  columns: [
    ["SPIFFE ID", entry => [link("entry", {id: entry.id}, spiffePath(entry.spiffe_id)), entryTags(entry)], "wide"],
    ["Parent ID", entry => spiffePath(entry.parent_id), "wide"],
    ["Selectors", someSelectors, "widest"],
    ["", entry => link("explain", {id: entry.spiffe_id}, "Explain"), "number"],
  ],
};

const AGENTS = {
  name: "agents",
  title: "Agents",
  one: "agent",
  hint: "Search names, SPIFFE IDs, selectors, addresses and versions",
  filters: {connected: "Connected", disconnected: "Disconnected", expired: "Expired", banned: "Banned"},
  none: "No agent has attested yet. Enroll one with `trefoil agent token -name NAME`.",
  columns: [
    ["Agent", agent => link("agent", {id: agent.id}, spiffePath(agent.name ?? agent.id)), "wide"],
    ["State", agentState],
    ["Last call", agent => [relative(agent.last_call_ms / 1000), agent.node && [" ", quiet(`to ${agent.node}`)]],
      "name"],
    ["Address", agent => agent.address ?? quiet("–"), "mono"],
    ["Attestor", agent => agent.attestor],
    ["Version", agent => agent.version || quiet("–")],
    ["SVID expires", agent => relative(agent.expires_at), "number"],
  ],
};

function pager(kind, search, page) {
  const step = (label, offset, possible) => possible ? link(kind.name, {...search, offset}, label) : quiet(label);
  const end = page.offset + page.rows.length;
  return page.matches > page.page_size && h("span.pager", `${number(page.offset + 1)}–${number(end)}`,
    step("Previous", Math.max(0, page.offset - page.page_size), page.offset > 0),
    step("Next", end, end < page.matches));
}

const withinRoles = status => status?.scoped ? " that your roles allow you to see" : "";

function results(kind, search, page, status) {
  const total = count(page.total, kind.one, kind.name);
  if (page.total === 0) {
    return card(kind.title, "", empty(status?.scoped ? `There is no ${kind.one}${withinRoles(status)}.` : prose(kind.none)));
  }
  if (page.rows.length === 0) {
    return card(total, "", empty(page.matches === 0 ? `No ${kind.one} matches this search.`
      : link(kind.name, {...search, offset: 0}, "This page is past the end. Go to the first page.")));
  }
  return card(page.matches === page.total ? total : `${number(page.matches)} of ${total}`,
    pager(kind, search, page), table(kind.columns, page.rows));
}

function listView(kind, {parameters, signal, redraw}) {
  const input = h("input", {type: "search", name: "q", placeholder: kind.hint, "aria-label": kind.hint,
    spellcheck: "false", autocomplete: "off", maxlength: 1000, value: parameters.get("q") ?? ""});
  const select = h("select", {name: "filter", "aria-label": "Filter"}, h("option", {value: ""}, `All ${kind.name}`),
    Object.entries(kind.filters).map(([value, label]) => h("option", {value}, label)));
  let reading, search, timer, polling = new AbortController();

  function start(offset) {
    search = {q: input.value, filter: select.value, offset};
    polling.abort();
    polling = new AbortController();
    poll(kind.name, search, polling.signal, received => {
      reading = received;
      redraw();
    });
  }

  function changed() {
    clearTimeout(timer);
    timer = setTimeout(() => {
      start(0);
      history.replaceState(null, "", href(kind.name, search));
    }, TYPING_PAUSE_MS);
  }

  select.value = Object.hasOwn(kind.filters, parameters.get("filter")) ? parameters.get("filter") : "";
  input.addEventListener("input", changed);
  select.addEventListener("change", changed);
  signal.addEventListener("abort", () => {
    clearTimeout(timer);
    polling.abort();
  });
  start(parameters.get("offset"));
  return {
    title: kind.title,
    controls: h("div.controls", input, select),
    render: status => whenLoaded(reading, page => results(kind, search, page, status)),
  };
}

export const entriesView = context => listView(ENTRIES, context);
export const agentsView = context => listView(AGENTS, context);

// --- details ---

const lifetime = seconds => seconds > 0 ? duration(seconds) : quiet("the server's default");

function entryDetails(entry) {
  const agents = entry.parent_id.endsWith("/spire/server") ? entry.selectors.join(" ") : entry.parent_id;
  return card([spiffeId(entry.spiffe_id), entryTags(entry)],
    [link("explain", {id: entry.spiffe_id}, "Explain"), link("agents", {q: agents}, "Find agents"),
      link("entries", {q: entry.alias ? entry.spiffe_id : entry.parent_id}, "Related entries")],
    facts([
      ["Entry ID", h("span.mono", entry.id)],
      ["Parent ID", spiffeId(entry.parent_id)],
      ["Selectors", chips(entry.selectors)],
      ["DNS names", chips(entry.dns_names)],
      ["Federates with", chips(entry.federates_with)],
      ["Hint", entry.hint],
      ["X509-SVID TTL", lifetime(entry.x509_ttl_s)],
      ["JWT-SVID TTL", lifetime(entry.jwt_ttl_s)],
      ["Created", moment(entry.created_at)],
      ["Expires", moment(entry.expires_at) || quiet("never")],
      ["Revision", number(entry.revision)],
    ]));
}

function agentDetails(agent) {
  return card(spiffeId(agent.name ?? agent.id),
    [link("explain", {id: agent.id}, "Explain"), link("entries", {q: agent.name ?? agent.id}, "Related entries"),
      link("history", {q: agent.id}, "History")],
    facts([
      ["State", agentState(agent)],
      ["SPIFFE ID", spiffeId(agent.id)],
      ["Last call", moment(agent.last_call_ms / 1000)],
      ["Node", agent.node],
      ["Address", agent.address],
      ["Version", agent.version],
      ["Attestor", agent.attestor],
      ["Can re-attest", agent.can_reattest ? "yes" : "no"],
      ["Selectors", chips(agent.selectors)],
      ["SVID expires", moment(agent.expires_at)],
      ["SVID serial number", agent.serial && h("span.mono", agent.serial)],
    ]));
}

function detailView(kind, details, {parameters, signal, redraw}) {
  const id = parameters.get("id");
  let reading;
  poll(kind.name, {id}, signal, received => {
    reading = received;
    redraw();
  });
  const history = kind === ENTRIES && id && entryHistory(id, signal, redraw);
  const render = status => [
    h("p.back", link(kind.name, {}, `← All ${kind.name}`)),
    whenLoaded(reading, page => id && page.rows.length > 0 ? details(page.rows[0])
      : empty(`There is no ${kind.one} with the ID "${id ?? ""}"${withinRoles(status)}.`)),
    history && history(),
  ];
  return {title: kind.title, render};
}

export const entryView = context => detailView(ENTRIES, entryDetails, context);
export const agentView = context => detailView(AGENTS, agentDetails, context);
