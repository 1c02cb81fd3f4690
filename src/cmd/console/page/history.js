// SPDX-License-Identifier: Apache-2.0
// The history: the list of changes, the records of one change, and the records of one entry.
import {get, poll, sleep} from "./api.js";
import {card, empty, facts, failure, h, href, link, prose, quiet, table, tag} from "./dom.js";
import {count, duration, moment, number, relative, spiffeId, spiffePath, utc} from "./format.js";

const REST = 10, RETRY_MS = 3000, PERIOD_REFRESH_MS = 60000, RECENT = 5;
const TONES = {created: "good", added: "good", updated: "info", started: "info"};
const PERIODS = {3600: "Last hour", 86400: "Last 24 hours", 604800: "Last 7 days"};
const SEARCH_HINT = "SPIFFE ID, /path, entry ID or name";

// Requests one page, and again whenever the history changes. The returned object has the latest `status` and `page`.
function follow(name, parameters, signal, redraw) {
  const latest = {};
  let loadedVersion, busy = false;

  async function load() {
    const status = latest.status.data, began = performance.now();
    // Changes also leave a period as time passes.
    const version = [status.last_record, status.size, parameters.period && Math.floor(began / PERIOD_REFRESH_MS)].join();
    if (busy || version === loadedVersion) return;
    busy = true;
    const page = await get(name, parameters, signal);
    const final = page.data || ["NotFound", "InvalidArgument"].includes(page.code);
    if (signal.aborted) return;
    if (final) loadedVersion = version;
    if (!page.lost) latest.page = final ? page : {...page, data: latest.page?.data};
    redraw();
    // The server scans its history for a page, so a slow request is repeated less often.
    await sleep(final ? REST * (performance.now() - began) : RETRY_MS);
    busy = false;
  }

  poll("history", {}, signal, reading => {
    latest.status = reading;
    if (reading.data && !reading.error) load();
    redraw();
  });
  return latest;
}

function whenFollowed({status, page}, render) {
  const problem = status?.error ? status : page?.error && page;
  if (!problem) return page ? render(page.data, status.data) : empty("Loading…");
  if (problem.code === "NotFound") {
    return [notRecording(status.data),
      empty("This change is not in the history. It was pruned, your roles hide it, or the number is wrong.")];
  }
  if (!page?.data || problem.code === "PermissionDenied") return failure(problem);
  return [h("p.note.outdated", `This data may be outdated: ${problem.error}`), render(page.data, status.data)];
}

// --- parts ---

const actionTag = action => tag(TONES[action] ?? "bad", action);
const author = change => h("span.author", link("history", {by: change.by}, change.by));
// A note is a user's text, so it never goes through prose().
const noteText = change => change.note && h("bdi.words", change.note);
const changeLink = (change, q) => link("change", {number: change.number, q}, `#${change.number}`);

function summary(change) {
  const isOne = change.name && change.counts.length === 1 && change.counts[0].count === 1;
  const name = () => change.spiffe_id ? spiffePath(change.spiffe_id, `Entry ID ${change.name}`)
    : spiffePath(change.name);
  return [change.counts.map(({action, count: n, kind}) => h("span.what", actionTag(action), " ",
    isOne ? [kind, " ", name()] : `${number(n)} ${kind}`)),
  change.incomplete && tag("warn", "incomplete")];
}

function notRecording(status) {
  return !status.recording && h("section.verdict.warn", h("div.headline", h("strong", "Changes are not recorded"),
    h("p", prose(status.reason))));
}

// The server's cursors lead only forward, so the page remembers where it came from.
const earlierCursors = new Map();

function pager(view, parameters, next, [first, previous, following]) {
  const at = cursor => ({...parameters, cursor});
  const earlier = earlierCursors.get(href(view, at(parameters.cursor)));
  if (next) earlierCursors.set(href(view, at(next)), parameters.cursor ?? "");
  const step = (label, cursor, possible) => possible ? link(view, at(cursor), label) : quiet(label);
  return Boolean(parameters.cursor || next) && h("span.pager", step(first, "", parameters.cursor),
    step(previous, earlier, earlier !== undefined), step(following, next, next));
}

function fieldRows({fields}) {
  return fields.length > 0 && h("div.fields", fields.map(({name, before, after}) => [h("span.field", name),
    h("span.values", before !== undefined && after !== undefined
      ? [h("del", before), quiet("→"), h("ins", after)] : before ?? after)]));
}

// Submits on Enter, and when a list changes. The server scans its history for each search, so typing does not.
function filterForm(view, fixed, ...fields) {
  const form = h("form.controls.inline", fields, h("button", "Filter"));
  form.addEventListener("submit", event => {
    event.preventDefault();
    location.hash = href(view, [...Object.entries(fixed), ...[...new FormData(form)].map(([k, v]) => [k, v.trim()])]);
  });
  form.addEventListener("change", event => event.target.tagName === "SELECT" && form.requestSubmit());
  return form;
}

const textField = (name, hint, value) => h("input", {type: "search", name, placeholder: hint, "aria-label": hint,
  spellcheck: "false", autocomplete: "off", maxlength: 2048, value: value ?? ""});

function choice(name, label, all, options, value) {
  const select = h("select", {name, "aria-label": label}, h("option", {value: ""}, all),
    Object.entries(options).map(([key, text]) => h("option", {value: key}, text)));
  select.value = Object.hasOwn(options, value) ? value : "";
  return select;
}

const pick = (parameters, ...names) => Object.fromEntries(names.map(name => [name, parameters.get(name)]));

// --- the changes ---

function retention(status) {
  return status.recording && h("p.note", `The history is complete since ${utc(status.complete_from_ms / 1000)}. ` +
    `It keeps records for ${duration(status.keep_s)}, and has ${number(status.size)} of at most ` +
    `${count(status.max_records, "record")}.`);
}

function changeList(search, page, status) {
  const isFiltered = Boolean(search.q || search.by || search.period || search.filter);
  const columns = [
    ["Change", change => changeLink(change, search.q)],
    ["Time", change => relative(change.time_ms / 1000)],
    ["By", author, "text"],
    ["What", summary, "text"],
    ["Note", noteText, "text"],
  ];
  const none = isFiltered ? "No change matches these filters. The text fields need whole names."
    : search.cursor ? "There are no older changes."
      : status.recording ? "No change has been recorded yet." : "The history is empty.";
  return [notRecording(status), card(isFiltered ? "Matching changes" : "Changes",
    [isFiltered && link("history", {}, "Clear filters"),
      pager("history", search, page.next, ["Newest", "Newer", "Older"])],
    page.rows.length > 0 ? h("div.stacked", table(columns, page.rows)) : empty(none), retention(status))];
}

export function historyView({parameters, signal, redraw}) {
  const search = pick(parameters, "q", "by", "period", "filter", "cursor");
  const latest = follow("changes", search, signal, redraw);
  return {
    title: "History",
    controls: filterForm("history", {}, textField("q", SEARCH_HINT, search.q), textField("by", "Changed by", search.by),
      choice("period", "Period", "Any time", PERIODS, search.period),
      choice("filter", "Kind of change", "All changes", {deletions: "Deletions"}, search.filter)),
    render: () => whenFollowed(latest, (page, status) => changeList(search, page, status)),
  };
}

// Returns a function that renders the newest changes.
export function recentChanges({signal, redraw}) {
  const latest = follow("changes", {}, signal, redraw);
  const columns = [["Change", change => changeLink(change)], ["What", summary, "text"],
    ["Time", change => relative(change.time_ms / 1000), "number"]];
  return () => card("Recent changes", link("history", {}, "All changes"), whenFollowed(latest, ({rows}) =>
    rows.length > 0 ? h("div.stacked", table(columns, rows.slice(0, RECENT))) : empty("The history is empty.")));
}

// --- one change ---

const mayWrite = ({roles}) => roles.length === 0 ||
  roles.some(role => role.permissions.some(name => ["entries:write", "federation:write"].includes(name)));

function undo(change, {expired, undone}, caller) {
  if (undone) return quiet("This change has been undone.");
  if (change.incomplete) return quiet("Some records of this change were pruned, so it cannot be undone.");
  if (!change.can_undo) return quiet("Only changes of entries, relationships and bundles can be undone.");
  if (expired) return quiet("An undo does not restore an entry that has expired.");
  return [prose(`\`trefoil history undo ${change.number}\``),
  h("p.quiet", caller && !mayWrite(caller)
    ? "Your roles cannot change entries, so an administrator must run this command."
    : "The command shows its plan, and asks for confirmation.")];
}

function record(row) {
  const name = row.kind === "entry" ? link("entry", {id: row.name}, h("span.id", row.name)) : spiffeId(row.name);
  return h("div.record", h("p", actionTag(row.action), ` ${row.kind} `, name,
    row.spiffe_id && row.action === "updated" && [" ", spiffeId(row.spiffe_id)]), fieldRows(row));
}

function changeDetails(search, {change, rows, next, total, expired, undone}, caller) {
  return [
    card(`Change ${change.number}`, "", facts([
      ["Time", moment(change.time_ms / 1000)],
      ["By", author(change)],
      ["What", summary(change)],
      ["Note", noteText(change)],
      ["Undo", undo(change, {expired, undone}, caller)],
    ])),
    card(search.q ? "Matching records" : count(total, "record"),
      [search.q && link("change", {number: search.number}, `Show all ${number(total)}`),
        pager("change", search, next, ["First", "Previous", "Next"])],
      rows.length > 0 ? rows.map(record) : empty(search.q ? "No record matches this search." : "No more records.")),
  ];
}

export function changeView({parameters, signal, redraw}) {
  const search = pick(parameters, "number", "q", "cursor");
  const latest = follow("change", search, signal, redraw);
  return {
    title: `Change ${search.number ?? ""}`,
    controls: h("div", h("p.back", link("history", {}, "← All changes")),
      filterForm("change", {number: search.number}, textField("q", SEARCH_HINT, search.q))),
    render: status => whenFollowed(latest, page => changeDetails(search, page, status)),
  };
}

// --- one entry ---

function entryRecords(id, page, status) {
  const rows = page.rows.map(row => h("div.record",
    h("p", actionTag(row.action), " ", relative(row.time_ms / 1000), " by ", author(row.change), " in change ",
      changeLink(row.change, id), row.change.note && [": ", noteText(row.change)]), fieldRows(row)));
  return [rows.length > 0 ? rows : empty("The history has no record of this entry."),
    page.more && h("p.note", link("history", {q: id}, "Older changes of this entry")),
    !status.recording && h("p.note", "Changes are not recorded. ", prose(status.reason))];
}

// Returns a function that renders the entry's history, which also exists for a deleted entry.
export function entryHistory(id, signal, redraw) {
  const latest = follow("entry-history", {id}, signal, redraw);
  return () => card("History", "", whenFollowed(latest, (page, status) => entryRecords(id, page, status)));
}
