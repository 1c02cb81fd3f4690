// SPDX-License-Identifier: Apache-2.0
// The workloads that asked an agent for an identity and got none, each with the nearest entry.
import {pollAll, pollAudited} from "./api.js";
import {card, chips, empty, finding, h, link, quiet, whenLoaded} from "./dom.js";
import {agentName, count, number, relative, spiffePath} from "./format.js";

export function refusalRow(refusal, selectorsShown = Infinity) {
  const {agent_id: id, agent_name: name, nearest, selectors} = refusal;
  const more = Math.max(0, selectors.length - selectorsShown) + refusal.selectors_omitted;
  return finding("warn", refusal.label, [
    link("agent", {id}, agentName({id, name})), " refused ", chips(selectors.slice(0, selectorsShown)),
    quiet(more > 0 && `and ${number(more)} more `,
      `(${count(refusal.count, "call")}, `, relative(refusal.last_at), ")"),
    nearest && [h("br"), "Nearest entry: ", link("entry", {id: nearest.entry_id}, spiffePath(nearest.spiffe_id))],
  ], refusal.finding, refusal.remedy);
}

const refusalCard = reading => card("Refused workloads", "", whenLoaded(reading, ({refusals, total, silent}) => [
  total === 0 ? empty("No refused workload is reported.") : refusals.map(refusal => refusalRow(refusal)),
  h("p.note", total > refusals.length && `These are the newest of ${number(total)}. Each agent's page has its own. `,
    silent.length > 0 && `Reports may be missing, because ${silent.join(", ")} did not answer. `,
    "SPIRE's agents send no reports."),
]));

export function refusalsView(context) {
  const readings = pollAll({refusals: {}}, context);
  return {title: "Refused workloads", render: () => refusalCard(readings.refusals)};
}

// Returns a function that renders one agent's refusals. `refusedOf` returns their number in the agent's report.
export function agentRefusals(id, signal, redraw, refusedOf) {
  const reading = pollAudited("agent-refusals", {id}, {signal, redraw}, refusedOf);
  return () => refusalCard(reading);
}
