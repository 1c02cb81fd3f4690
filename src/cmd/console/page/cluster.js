// SPDX-License-Identifier: Apache-2.0
// The servers: the verdict, the findings of `doctor`, the members, the CAs, the backups and federation.
import {pollAll} from "./api.js";
import {timeline} from "./authorities.js";
import {card, clipped, empty, failure, finding, h, link, prose, quiet, state, table, tag, tile, whenLoaded}
  from "./dom.js";
import {bytes, capitalized, count, duration, number, relative} from "./format.js";

const SAMPLES = 40, ELECTIONS_SHOWN = 3, LAGGING_MS = 2000, GAP_MS = 15000, DOCTOR_OUTDATED_S = 90;
const FINDING_TONES = {failure: "bad", warning: "warn", unknown: "quiet"};
const SEVERITY_TONES = {critical: "bad", degraded: "warn", warning: "warn", advice: "quiet"};
const MEMBER_TONES = {up: "good", lagging: "warn", unhealthy: "warn", unreachable: "bad"};
const BACKUP_TONES = {ok: "good", pending: "quiet", failing: "bad", unreachable: "warn"};

// What this page has seen since it was opened.
const samples = new Map(), elections = [];
let lastLeader = "", lastRecordTime = 0;

const presentMembers = status => (status.members ?? []).filter(member => member.state !== "removed");

export function forgetStatus() {
  samples.clear();
  elections.length = 0;
  lastLeader = "";
}

export function recordStatus(status) {
  // After a pause, as in a hidden tab, the old samples would pass for recent ones.
  const afterGap = Date.now() - lastRecordTime > GAP_MS;
  lastRecordTime = Date.now();
  if (afterGap) samples.clear();
  for (const member of presentMembers(status)) {
    const sample = {tone: MEMBER_TONES[member.state] ?? "warn", lag_ms: member.lag_ms};
    samples.set(member.id, [...samples.get(member.id) ?? [], sample].slice(-SAMPLES));
  }
  if (status.leader && lastLeader && status.leader !== lastLeader) {
    elections.unshift({from: lastLeader, to: status.leader, at: afterGap ? 0 : Date.now() / 1000});
    elections.splice(ELECTIONS_SHOWN);
  }
  lastLeader = status.leader || lastLeader;
}

// --- the verdict ---

function summary(status) {
  if (!status.members) return "This is a single server, so it has no failover.";
  const voters = presentMembers(status).filter(member => member.voter && member.state !== "unreachable");
  const reachable = `${voters.length} of ${count(status.voters, "voter")} reachable.`;
  if (!status.quorum) {
    const signing = status.signing_budget_s > 0
      ? `${status.node} can sign for another ${duration(status.signing_budget_s)}.`
      : `${status.node} has stopped signing.`;
    return `${reachable} Changes are not possible. ${signing}`;
  }
  if (status.survives_nodes < status.survives) {
    return `${reachable} The cluster survives ${count(status.survives, "pod failure")}, ` +
      `but ${count(status.survives_nodes, "Kubernetes node failure")}.`;
  }
  return `${reachable} ` + (status.survives > 0 ? `The cluster survives ${count(status.survives, "failure")}.`
    : "The cluster cannot survive the failure of a voter.");
}

export const healthTone = ({health = "healthy"}) => ({healthy: "good", degraded: "warn"})[health] ?? "bad";

const isNote = ({code}) => code === "orphaned_authority";

export const liveProblems = status => (status.problems ?? []).filter(problem => !isNote(problem));

export function headline(status) {
  const open = liveProblems(status).length;
  return capitalized(status.health) + (open > 0 && status.health === "healthy" ? `, ${count(open, "problem")}` : "");
}

export function verdict(status, caveat) {
  const rank = ({severity}) => Object.keys(SEVERITY_TONES).indexOf(severity);
  const problems = liveProblems(status).sort((a, b) => rank(a) - rank(b));
  const worst = SEVERITY_TONES[problems[0]?.severity];
  const tone = worst === "bad" || worst === "warn" && healthTone(status) === "good" ? worst : healthTone(status);
  return h(`section.verdict.${tone}`,
    h("div.headline", h("h1", headline(status)), h("p", summary(status)), caveat),
    problems.map(({text, remedy, severity}) =>
      finding(SEVERITY_TONES[severity] ?? "warn", severity, "", text, remedy)));
}

// `doctor` runs rarely, so the problems that it takes from the status are omitted. The verdict shows the current ones.
function doctorFindings(status, report) {
  const own = (report?.checks ?? []).flatMap(({findings, page}) => findings.map(item => ({...item, page})))
    .filter(item => !item.code && (item.result !== "unknown" || status.roles.length === 0));
  const notices = status.problems.filter(isNote).map(problem => ({...problem, members: [], result: "ok"}));
  const all = [...notices, ...own], having = result => all.filter(item => item.result === result);
  return {open: Object.keys(FINDING_TONES).flatMap(having), notes: having("ok")};
}

export function doctorCard(status, reading) {
  if (status.denied) return card("Production checks", "", failure({code: "PermissionDenied", error: status.denied}));
  const {open, notes} = doctorFindings(status, reading?.data);
  const row = ({result, text, members, remedy, page}) => finding(FINDING_TONES[result] ?? "quiet",
    result === "ok" ? "note" : result, "", text + (members.length > 0 ? ` (${members.join(", ")})` : ""),
    remedy + (page ? ` See ${page}.` : ""));
  const totals = ({checks}) => h("p.note",
    `${checks.filter(check => check.result === "ok").length} of ${checks.length} checks passed.`,
    status.roles.length > 0 && " Most checks need full admin rights, and were not made.");
  return card("Production checks", prose("`trefoil doctor`"), h("div.compact", open.map(row),
    notes.length > 0 && h("details.record", h("summary", count(notes.length, "note")), notes.map(row))),
  whenLoaded(reading, totals, DOCTOR_OUTDATED_S));
}

function connectedAgents({connected, silent}) {
  if (silent.length === 0) return `${number(connected)} connected`;
  return connected > 0 ? `at least ${number(connected)} connected` : "connections unknown";
}

const activeCas = status => status.cas?.filter(ca => Date.parse(ca.expires_at) > Date.now());

function tiles(status, {connected}) {
  const known = n => n === undefined ? "–" : number(n);
  const contacts = connected?.error ? null : connected?.data;
  const backup = status.newest_backup;
  return h("div.tiles",
    status.members && tile("Leader", clipped(status.leader || "None"), `term ${number(status.term)}`),
    status.members && tile("Revision", number(status.revision), "of the replicated state"),
    tile("Agents", known(status.agents), contacts && connectedAgents(contacts), "agents"),
    tile("Active CAs", known(activeCas(status)?.length), "renewed automatically", "authorities"),
    tile("Newest backup", backup ? relative(backup.taken_at) : "None",
      backup?.status === "unusable" ? state("bad", "without the CA keys") : backup ? `verified, ${bytes(backup.size_bytes)}`
        : state("warn", status.backups ? "none is verified yet" : "not configured")));
}

// --- members ---

// One bar for each second. The color is the member's state, and the height is its lag.
function recentHistory(member) {
  const seen = samples.get(member.id) ?? [];
  const height = sample => sample.tone === "bad" ? 100 : 50 + 50 * Math.min(1, sample.lag_ms / LAGGING_MS);
  return h("span.history", {title: "State and lag in each of the last seconds"},
    Array.from({length: SAMPLES - seen.length}, () => h("i")),
    seen.map(sample => h(`i.${sample.tone}`, {style: `height: ${Math.round(height(sample))}%`})));
}

function memberState(member) {
  const slow = member.state === "up" && !member.healthy;
  return state(slow ? "warn" : MEMBER_TONES[member.state] ?? "warn", slow ? "slow" : member.state);
}

function lag(member) {
  if (member.state === "unreachable") {
    return quiet(member.last_contact_ms < 0 ? "never seen" : `seen ${duration(member.last_contact_ms / 1000)} ago`);
  }
  return member.lag > 0 ? `${number(member.lag)} (${number(member.lag_ms)} ms)` : "0";
}

function members(status) {
  const present = presentMembers(status);
  const columns = [
    ["Name", member => h("strong", member.name), "name"],
    ["Role", member => member.name === status.leader ? tag("info", "leader") : member.role],
    ["State", memberState],
    [`Last ${SAMPLES} s`, recentHistory],
    ["Lag", lag, "number"],
    ["Applied", member => number(member.applied), "number"],
    present.some(member => member.zone) && ["Zone", member => member.zone],
    ["API address", member => member.api_address, "mono"],
    ["Free disk", member => member.disk_free_mb > 0 ? bytes(member.disk_free_mb * 2 ** 20) : quiet("–"), "number"],
    ["Version", member => member.version],
  ];
  const reason = member => member.why ?? member.out_of_service ?? member.api_unreachable;
  return card("Members", `cluster ${status.cluster_id.slice(0, 8)}`, table(columns.filter(Boolean), present, reason),
    elections.map(election =>
      h("p.note", `The leader changed from ${election.from} to ${election.to}`,
        election.at > 0 && [" (", relative(election.at), ")"], ".")));
}

// --- backups and federation ---

function backups(status) {
  const unreported = status.backups_unreported &&
    h("p.note", `The backups of ${status.backups_unreported.join(", ")} are unknown.`);
  if (!status.backups) {
    return card("Backups", "", unreported ||
      empty(prose("No backups are scheduled. Turn them on with `trefoil snapshot schedule`")));
  }
  return card("Backups", "", table([
    ["Backup", backup => [h("strong", backup.name), backup.node && [" ", quiet(`on ${backup.node}`)]],
      "name"],
    ["Status", backup => state(BACKUP_TONES[backup.status] ?? "warn", backup.status)],
    ["Taken", backup => relative(backup.taken_at)],
    ["Every", backup => duration(backup.interval_s)],
    ["Size", backup => backup.taken_at ? bytes(backup.size_bytes) : quiet("–"), "number"],
  ], status.backups, backup => backup.error), unreported);
}

function refreshState(domain) {
  if (domain.problem) return state(domain.state === "manual" ? "warn" : "bad", domain.state);
  if (domain.state) return state(domain.state === "ok" ? "good" : "quiet", domain.state);
  if (domain.error) return state("bad", "failing");
  if (!domain.url) return state("quiet", "static bundle");
  if (domain.refreshed_ms === undefined) return state("quiet", "unknown");
  return domain.refreshed_ms ? state("good", "ok") : state("quiet", "not refreshed yet");
}

function federation(reading) {
  return card("Federation", "", whenLoaded(reading, domains => domains.length === 0
    ? empty(prose("No trust domain is federated. Add one with `trefoil federation add`."))
    : table([
      ["Trust domain", domain => h("strong", {title: domain.url ?? ""}, domain.trust_domain), "name"],
      ["Status", refreshState],
      ["Refreshed", domain => relative(domain.refreshed_ms / 1000)],
      ["Bundle", domain => domain.has_bundle
        ? `${domain.x509_authorities} X.509, ${domain.jwt_authorities} JWT` : state("warn", "missing")],
      ["Last CA expires", domain => relative(domain.expires_at)],
    ], domains, domain => domain.problem ? [`${domain.problem}. `, prose(domain.remedy)] : domain.error)));
}

function cas(reading) {
  const signs = authority => authority.kind === "x509" && ["active", "prepared"].includes(authority.state);
  return card("X.509 CAs",
    [h("span", "renewed automatically; times in UTC"), link("authorities", {}, "All authorities")],
    whenLoaded(reading, all => timeline(all, all.authorities.filter(signs))));
}

export function clusterView(context) {
  const readings = pollAll({connected: {}, authorities: {}, federation: {}, doctor: {}}, context);
  const caveat = ({open}) => open.length > 0 && tag("warn", `${count(open.length, "finding")} in the checks below`);
  const render = status => !status ? empty("Loading…") : status.denied ? [
    card("Health, members and authorities", "", failure({code: "PermissionDenied", error: status.denied})),
    federation(readings.federation),
  ] : [
    verdict(status, caveat(doctorFindings(status, readings.doctor?.data))),
    tiles(status, readings),
    status.members && members(status),
    cas(readings.authorities),
    h("div.columns", backups(status), federation(readings.federation)),
    doctorCard(status, readings.doctor),
  ];
  return {title: "Cluster", render};
}
