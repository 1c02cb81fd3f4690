// SPDX-License-Identifier: Apache-2.0
// The first view: the identities, and what needs attention.
import {pollAll} from "./api.js";
import {doctorCard, headline, healthTone, liveProblems, verdict} from "./cluster.js";
import {card, empty, finding, h, link, quiet, state, tile, whenLoaded} from "./dom.js";
import {agentName, count, number, relative, spiffePath} from "./format.js";
import {guides} from "./guides.js";
import {recentChanges} from "./history.js";
import {entryProblem, folders} from "./records.js";
import {refusalRow} from "./refusals.js";

const SHOWN = 5, SELECTORS_SHOWN = 4;

const entriesSummary = page => [number(page.total - page.token_aliases), !page.checked ? "not checked yet"
  : page.broken > 0 ? state("bad", `${number(page.broken)} cannot work`)
    : page.doubtful > 0 ? state("warn", `${number(page.doubtful)} may not work`)
      : page.unchecked > 0 ? `${number(page.unchecked)} could not be checked` : "no problem found"];
const agentsSummary = page => [number(page.total),
  page.matches > 0 ? state("warn", `${number(page.matches)} offline`)
    : page.unknown > 0 ? `${number(page.unknown)} in an unknown state`
      : page.banned > 0 ? state("bad", `${number(page.banned)} banned`) : "none is offline"];
const refusalsSummary = ({total}) => [number(total), total > 0 ? state("warn", "got no identity") : "none is reported"];

function countTile(label, reading, summarize, target) {
  const missing = ["–", reading?.code === "PermissionDenied" && "hidden by your roles"];
  return tile(label, ...reading?.data ? summarize(reading.data) : missing, target);
}

const needsAttention = status => healthTone(status) !== "good" || liveProblems(status).length > 0;

function clusterTile(status) {
  if (status.denied) return tile("Cluster", "–", "hidden by your roles", "cluster");
  const detail = needsAttention(status) ? state("warn", "see the problems above")
    : !status.newest_backup ? state("warn", "no known backup")
      : ["backed up ", relative(status.newest_backup.taken_at)];
  return tile(status.members ? "Cluster" : "Single server", headline(status), detail, "cluster");
}

const causeRow = cause => entryProblem(cause.problem, [link("entry", {id: cause.id}, spiffePath(cause.spiffe_id)),
  cause.count > 1 && quiet(` and ${count(cause.count - 1, "other entry", "other entries")}`)]);

const offlineRow = agent => finding("warn", agent.state, [link("agent", {id: agent.id}, agentName(agent)),
  agent.last_call_ms ? [" last called ", relative(agent.last_call_ms / 1000), ` from ${agent.address}`]
    : " has not called since the servers started"], "", "On its machine, run `trefoil-agent status`");

// Has no card if all is well, or if the server or the roles do not provide the data.
function attention(title, reading, rowsOf, all) {
  const failed = reading?.error && reading.code !== "PermissionDenied";
  return (failed || reading?.data && rowsOf(reading.data).length > 0) && card(title, all, whenLoaded(reading, rowsOf));
}

export function overviewView(context) {
  const readings = pollAll({entries: {}, agents: {filter: "offline"}, refusals: {}, doctor: {}}, context);
  const changes = recentChanges(context);

  function render(status) {
    const {entries, agents, refusals, doctor} = readings;
    return !status ? empty("Loading…") : [
      needsAttention(status) && verdict(status),
      h("div.tiles",
        countTile(status.scoped ? "Entries in your paths" : "Entries", entries, entriesSummary, "entries"),
        countTile("Agents", agents, agentsSummary, "agents"),
        countTile("Refused workloads", refusals, refusalsSummary, "refused"), clusterTile(status)),
      // The cards come and go in one element, so that an open guide below them stays open.
      h("div.stack",
        attention("Entries with problems", entries, page => page.causes.map(causeRow),
          link("entries", {filter: "problem"}, "Show all")),
        attention("Offline agents", agents, page => page.rows.slice(0, SHOWN).map(offlineRow),
          link("agents", {filter: "offline"}, "Show all")),
        attention("Refused workloads", refusals,
          list => list.refusals.slice(0, SHOWN).map(refusal => refusalRow(refusal, SELECTORS_SHOWN)),
          link("refused", {}, "Show all")),
        entries?.data?.folders.length > 0 &&
          card("Identities by path", link("entries", {}, "All entries"), folders({}, entries.data))),
      h("div.columns", h("div", doctorCard(status, doctor)), h("div.stack", changes(), guides())),
    ];
  }
  return {title: "Overview", render};
}
