// SPDX-License-Identifier: Apache-2.0
// Whether entries are in use, and who holds their SVIDs. Each request makes all members search, so it repeats slowly.
import {get, poll} from "./api.js";
import {card, empty, finding, h, link, prose, quiet, state, table, whenLoaded} from "./dom.js";
import {number, relative} from "./format.js";

const REFRESH_MS = 5000, IDS_PER_REQUEST = 25;
const TONES = {"in use": "good", failing: "bad"};
export const useState = name => state(TONES[name] ?? "quiet", name);

// Returns a function that adds `use` to entries, and requests what is missing or old.
export function entryUse({signal, redraw}) {
  const states = new Map(), requested = new Map();

  async function request(ids) {
    for (const id of ids) requested.set(id, Infinity);
    const reading = await get("usage", {ids: ids.join(" ")}, signal);
    for (const id of ids) {
      requested.set(id, Date.now());
      states.set(id, reading.data?.entries.find(entry => entry.entry_id === id)?.state ?? "unknown");
    }
    if (!signal.aborted) redraw();
  }
  return entries => {
    const due = entries.map(({id}) => id).filter(id => Date.now() - (requested.get(id) ?? 0) > REFRESH_MS);
    while (due.length > 0) request(due.splice(0, IDS_PER_REQUEST));
    return entries.map(entry => ({...entry, use: states.get(entry.id)}));
  };
}

const COLUMNS = [
  ["Holder", ({via, id, name}) => via === "agent" ? link("agent", {id}, name) : `${via} ${name}`, "name"],
  ["State", holder => useState(holder.state)],
  ["Workloads", ({workloads}) => workloads === undefined ? quiet("unknown") : number(workloads), "number"],
  ["Last fetch", holder => relative(holder.fetched_at)],
  ["Expires", holder => relative(holder.expires_at)],
  ["CA", holder => holder.ca.slice(0, 8), "mono"],
  ["Serial number", holder => holder.serial, "mono"],
];

export function entryHolders(id, {signal, redraw}) {
  let reading;
  poll("holders", {id}, signal, received => {
    reading = received;
    redraw();
  }, REFRESH_MS);
  return () => card("Holders", "", whenLoaded(reading, list => [
    list.holders.filter(({problem}) => problem).map(({name, problem}) => finding("bad", "failing", name, problem, "")),
    list.holders.length > 0 ? h("div.stacked.labeled", table(COLUMNS, list.holders)) : empty("No valid SVID is known."),
    h("p.note", "The servers began to watch ", relative(list.watching_since), ". ", list.gaps,
      list.more && prose(" `trefoil holders` lists further holders."))]));
}
