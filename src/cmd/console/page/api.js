// SPDX-License-Identifier: Apache-2.0
// Calls the console command.
import {queryText} from "./dom.js";

const TOKEN_KEY = "trefoil-console-token";
const AUDITED_REFRESH_MS = 30000, RETRY_MS = 5000, REST = 10;
let token = "";

// Moves the token out of the address bar, so that a copied link or a screenshot does not contain it. Unlike a cookie,
// local storage belongs to this port alone. `hash` replaces the token.
export function takeToken(hash = "#/") {
  const given = /^#token=([0-9a-f]+)$/.exec(location.hash)?.[1];
  if (given) {
    token = given;
    history.replaceState(null, "", hash);
  }
  try {
    if (given) localStorage.setItem(TOKEN_KEY, given);
    token = localStorage.getItem(TOKEN_KEY) ?? token;
  } catch {
    // The browser blocks storage, so the token lasts only as long as this page.
  }
}

// Returns the command's answer, or {lost: "token"} or {lost: "command"}.
export async function get(name, parameters = {}, signal = undefined) {
  if (!token) return {lost: "token"};
  try {
    const response = await fetch(`api/${name}${queryText(parameters)}`,
      {headers: {Authorization: `Bearer ${token}`}, signal});
    if (response.status === 401) return {lost: "token"};
    return response.ok ? await response.json() : {error: `the request failed with status ${response.status}`};
  } catch {
    return {lost: "command"};
  }
}

export const sleep = ms => new Promise(resolve => setTimeout(resolve, ms));

// Repeats a request until `signal` aborts. A hidden tab pauses, and then the command stops calling the servers.
export async function poll(name, parameters, signal, receive, intervalMs = 1000) {
  for (let first = true; !signal.aborted; first = false) {
    let loading = false;
    if (first || !document.hidden) {
      const reading = await get(name, parameters, signal);
      if (signal.aborted) return;
      // The first request makes the command refresh a feed that has been idle.
      loading = !reading.lost && !reading.error && (!reading.data || first && reading.age_ms > 3000);
      if (!reading.lost && !loading) receive(reading);
    }
    await sleep(loading ? 150 : intervalMs);
  }
}

// Polls each of {name: parameters}. The returned object has the latest reading for each name.
export function pollAll(requests, {signal, redraw}) {
  const readings = {};
  for (const [name, parameters] of Object.entries(requests)) {
    poll(name, parameters, signal, reading => {
      readings[name] = reading;
      redraw();
    });
  }
  return readings;
}

const mayRecover = ({code, error}) => error && !["PermissionDenied", "InvalidArgument", "NotFound"].includes(code);

// For a request that the audit log records. Repeats it after each recorded change, when `versionOf` returns another
// value, and otherwise rarely. The returned reading is empty until the first answer. Its `refresh` asks again at once.
export function pollAudited(name, parameters, {signal, redraw}, versionOf = () => "") {
  let lastRecord, loadedVersion, loadedAt = 0, dataAt = 0;
  const reading = {refresh: () => loadedVersion = undefined};

  async function repeat() {
    for (let first = true; !signal.aborted; first = false) {
      const version = `${lastRecord} ${versionOf()}`, began = performance.now();
      const isDue = version !== loadedVersion ||
        began - loadedAt > (mayRecover(reading) ? RETRY_MS : AUDITED_REFRESH_MS);
      if (isDue && (first || !document.hidden)) {
        loadedVersion = version;
        const {data, code, error, lost} = await get(name, parameters, signal);
        if (signal.aborted) return;
        loadedAt = performance.now();
        if (data) dataAt = loadedAt;
        if (data || code === "PermissionDenied") reading.data = data;
        Object.assign(reading, {code, error: lost ? "the console did not answer" : error, age_ms: loadedAt - dataAt});
        redraw();
        await sleep(Math.min(REST * (loadedAt - began), RETRY_MS));
      }
      await sleep(150);
    }
  }

  poll("history", {}, signal, ({data}) => lastRecord = data?.last_record ?? lastRecord);
  repeat();
  return reading;
}
