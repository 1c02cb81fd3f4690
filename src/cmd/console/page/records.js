// SPDX-License-Identifier: Apache-2.0
// Entries and agents: the searchable lists, and the details of one record. The command does the searching and paging.
import {poll} from "./api.js";
import {card, chips, empty, facts, finding, h, href, link, prose, quiet, state, table, tag, whenLoaded} from "./dom.js";
import {agentName, count, duration, moment, number, relative, spiffeId, spiffePath} from "./format.js";
import {guides} from "./guides.js";
import {entryHistory} from "./history.js";
import {entryHolders, entryUse, useState} from "./holders.js";
import {agentRefusals} from "./refusals.js";

const TYPING_PAUSE_MS = 120, SELECTORS_SHOWN = 3;
const PROBLEM_TONES = {broken: "bad", note: "warn", unknown: "quiet"};
const AGENT_TONES = {connected: "good", disconnected: "warn", expired: "bad", banned: "bad", unknown: "quiet"};

function someSelectors({selectors}) {
  const more = selectors.length - SELECTORS_SHOWN;
  return [chips(selectors.slice(0, SELECTORS_SHOWN)), more > 0 && quiet(`and ${number(more)} more`)];
}

function entryTags(entry) {
  return [entry.alias && tag("quiet", "node alias"), entry.admin && tag("warn", "admin"),
    entry.downstream && tag("warn", "downstream"), entry.federates_with.length > 0 && tag("info", "federated"),
    entry.store_svid && tag("quiet", "stored")];
}

const agentState = agent => state(AGENT_TONES[agent.state], agent.state);
// A workload that uses the entry proves what a check could not.
const outweighs = (use, {link: kind}) => use === "failing" || use === "in use" && kind === "unknown";
const entryState = ({problem, checked, use}) => problem && !outweighs(use, problem)
  ? state(PROBLEM_TONES[problem.link], problem.label) : checked && use ? useState(use) : quiet("–");
export const entryProblem = (problem, subject) =>
  finding(PROBLEM_TONES[problem.link], problem.label, subject, problem.finding, problem.remedy);

// --- paths ---

const folderOf = entry => entry?.spiffe_id.replace(/^spiffe:\/\/[^/]*|[^/]*$/g, "");
const pathLink = (search, path, ...text) => link("entries", {...search, offset: 0, folder_offset: 0, path}, text);

// The way back to the root, and the paths directly below the chosen one.
export function folders(search, page) {
  const above = search.path?.match(/[^/]*\//g) ?? [];
  const end = page.folder_offset + page.folders.length, more = page.folder_count - end;
  const from = (offset, text) => link("entries", {...search, folder_offset: Math.max(0, offset)}, text);
  return above.length + page.folder_count > 0 && h("div.folders",
    above.length > 0 && h("span.id", above.map((name, i) =>
      i === 0 ? [pathLink(search, "", "All paths"), " /"] : pathLink(search, above.slice(0, i + 1).join(""), name))),
    page.folder_offset > 0 && from(Math.min(page.folder_offset, page.folder_count) - page.folder_page_size,
      "Earlier paths"),
    page.folders.map(({path, entries, problems}) => pathLink(search, path, h("span.id", path), quiet(number(entries)),
      problems > 0 && tag("warn", count(problems, "problem")))),
    more > 0 && from(end, `and ${number(more)} more`));
}

// --- lists ---

const ENTRIES = {
  name: "entries",
  title: "Entries",
  one: "entry",
  hint: "Search SPIFFE IDs, parent IDs, selectors, DNS names, hints and entry IDs",
  filters: {problem: "With problems", unchecked: "Not checked", workload: "Workloads", alias: "Node aliases",
    admin: "Admin", downstream: "Downstream", federated: "Federated"},
  none: "There are no entries yet. Create one with `trefoil entry create`.",
  columns: [
    ["SPIFFE ID", entry => [link("entry", {id: entry.id}, spiffePath(entry.spiffe_id)), entryTags(entry)], "wide"],
    ["State", entryState],
    ["Parent", entry => spiffePath(entry.parent_name ?? entry.parent_id, entry.parent_id), "name"],
    ["Selectors", someSelectors, "wide"],
    ["Set", entry => entry.set && link("entries", {q: `set.${entry.set}.`}, entry.set)],
    ["", entry => link("explain", {id: entry.spiffe_id}, "Explain"), "number"],
  ],
};

const AGENTS = {
  name: "agents",
  title: "Agents",
  one: "agent",
  hint: "Search names, SPIFFE IDs, selectors, addresses and versions",
  filters: {connected: "Connected", offline: "Offline", disconnected: "Disconnected", expired: "Expired",
    banned: "Banned"},
  none: "No agent has attested yet. Enroll one with `trefoil agent token -name NAME`.",
  columns: [
    ["Agent", agent => link("agent", {id: agent.id}, h("strong", agentName(agent))), "name"],
    ["State", agent => [agentState(agent), agent.refused > 0 && tag("warn", `${number(agent.refused)} refused`)]],
    ["Last call", agent => [relative(agent.last_call_ms / 1000), agent.node && [" ", quiet(`to ${agent.node}`)]],
      "name"],
    ["Address", agent => agent.address ?? quiet("–"), "mono"],
    ["Node attestor", agent => agent.attestor],
    ["Workload attestors", agent => agent.attestors?.length > 0 ? chips(agent.attestors) : quiet("–")],
    ["Version", agent => agent.version || quiet("–")],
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
  const listed = page.total - (page.token_aliases ?? 0), total = count(listed, kind.one, kind.name);
  const paths = kind === ENTRIES && folders(search, page);
  const heading = (row, i) => paths && folderOf(row) !== folderOf(page.rows[i - 1]) && h("span.id", folderOf(row));
  const aliases = page.matching_token_aliases ?? 0, matches = page.matches - aliases;
  const aliasCount = n => count(n, "alias of a join token", "aliases of join tokens");
  if (listed === 0 && aliases === 0) {
    return card(kind.title, "", empty(status?.scoped ? `There is no ${kind.one}${withinRoles(status)}.` : prose(kind.none)));
  }
  if (page.rows.length === 0) {
    return card(total, "", paths, empty(page.matches === 0 ? `No ${kind.one} matches this search.`
      : link(kind.name, {...search, offset: 0}, "This page is past the end. Go to the first page.")));
  }
  return card([matches !== listed && `${number(matches)} of `, total, aliases > 0 && `, and ${aliasCount(aliases)}`],
    pager(kind, search, page), paths, h("div.stacked", table(kind.columns, page.rows, undefined, heading)),
    page.token_aliases > 0 && !search.q && !search.filter &&
      h("p.note", "Not listed: ", link("entries", {filter: "alias"}, aliasCount(page.token_aliases)), "."),
    status?.scoped && h("p.note", `This list has only the ${kind.name}${withinRoles(status)}.`));
}

function listView(kind, {parameters, signal, redraw}) {
  const input = h("input", {type: "search", name: "q", placeholder: kind.hint, "aria-label": kind.hint,
    spellcheck: "false", autocomplete: "off", maxlength: 1000, value: parameters.get("q") ?? ""});
  const select = h("select", {name: "filter", "aria-label": "Filter"}, h("option", {value: ""}, `All ${kind.name}`),
    Object.entries(kind.filters).map(([value, label]) => h("option", {value}, label)));
  const withUse = kind === ENTRIES ? entryUse({signal, redraw}) : rows => rows;
  let reading, search, timer, polling = new AbortController();

  function start(offset, folderOffset) {
    search = {q: input.value, filter: select.value, path: parameters.get("path"), offset, folder_offset: folderOffset};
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
      start(0, 0);
      history.replaceState(history.state, "", href(kind.name, search));
    }, TYPING_PAUSE_MS);
  }

  select.value = Object.hasOwn(kind.filters, parameters.get("filter")) ? parameters.get("filter") : "";
  input.addEventListener("input", changed);
  select.addEventListener("change", changed);
  signal.addEventListener("abort", () => {
    clearTimeout(timer);
    polling.abort();
  });
  start(parameters.get("offset"), parameters.get("folder_offset"));
  return {
    title: kind.title,
    controls: h("div.controls", input, select),
    render: status => [h("div", whenLoaded(reading,
      page => results(kind, search, {...page, rows: withUse(page.rows)}, status))), guides([kind.name])],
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
    entry.problem && entryProblem(entry.problem),
    facts([
      ["State", !entry.problem && entryState(entry)],
      ["Entry ID", h("span.mono", entry.id)],
      ["Set", entry.set],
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
  return card(agentName(agent),
    [link("explain", {id: agent.id}, "Explain"), link("entries", {q: agent.alias ?? agent.id}, "Related entries"),
      link("history", {q: agent.id}, "History")],
    facts([
      ["State", agentState(agent)],
      ["SPIFFE ID", spiffeId(agent.id)],
      ["Alias", agent.alias && spiffeId(agent.alias)],
      ["Last call", moment(agent.last_call_ms / 1000)],
      ["Node", agent.node],
      ["Address", agent.address],
      ["Version", agent.version],
      ["Node attestor", agent.attestor],
      ["Workload attestors", chips(agent.attestors ?? [])],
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
  const related = id && (kind === ENTRIES ? entryHistory : agentRefusals)(id, signal, redraw,
    () => reading?.data?.rows[0]?.refused);
  const withUse = kind === ENTRIES ? entryUse({signal, redraw}) : rows => rows;
  const holders = id && kind === ENTRIES && entryHolders(id, {signal, redraw});
  const render = status => [
    h("p.back", link(kind.name, {}, `← All ${kind.name}`)),
    whenLoaded(reading, page => id && page.rows.length > 0 ? details(withUse(page.rows)[0])
      : empty(`There is no ${kind.one} with the ID "${id ?? ""}"${withinRoles(status)}.`)),
    holders && holders(),
    related && related(),
  ];
  return {title: kind.title, render};
}

export const entryView = context => detailView(ENTRIES, entryDetails, context);
export const agentView = context => detailView(AGENTS, agentDetails, context);
