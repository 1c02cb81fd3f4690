// SPDX-License-Identifier: Apache-2.0
// Numbers, times and IDs as people read them.
import {h, quiet} from "./dom.js";

export const number = n => n.toLocaleString("en-US");
export const count = (n, one, many = one + "s") => `${number(n)} ${n === 1 ? one : many}`;

// In two units at most.
export function duration(seconds) {
  const s = Math.round(Math.abs(seconds));
  const two = (size, unit, smaller, smallerUnit) => {
    const rest = Math.floor(s % size / smaller);
    return `${Math.floor(s / size)} ${unit}` + (rest > 0 ? ` ${rest} ${smallerUnit}` : "");
  };
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min`;
  if (s < 86400) return two(3600, "h", 60, "min");
  return s < 30 * 86400 ? two(86400, "d", 3600, "h") : `${number(Math.floor(s / 86400))} d`;
}

export function utc(unixSeconds) {
  const date = new Date(unixSeconds * 1000);
  return isNaN(date) ? `Unix time ${unixSeconds}` : date.toISOString().replace("T", " ").replace(/\.\d+Z/, " UTC");
}

// "in 5 min" or "5 min ago", with the exact time as a tooltip. Takes Unix seconds or RFC 3339.
export function relative(time) {
  if (!time) return quiet("–");
  const seconds = typeof time === "string" ? Date.parse(time) / 1000 : time;
  const ahead = seconds - Date.now() / 1000;
  return h("time", {title: utc(seconds)}, ahead >= 1 ? `in ${duration(ahead)}` : `${duration(ahead)} ago`);
}

export const moment = seconds => seconds > 0 && [utc(seconds), quiet(" (", relative(seconds), ")")];

export function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  const value = n / 1024 ** power;
  return `${value.toFixed(power > 0 && value < 10 ? 1 : 0)} ${units[power]}`;
}

const splitId = id => /^(spiffe:\/\/[^/]*)(.*)$/s.exec(id)?.slice(1) ?? ["", id];

// The trust domain is the same in every row, so it is dimmed or left out.
export function spiffeId(id) {
  const [domain, path] = splitId(id);
  return h("span.id", quiet(domain), path);
}

export const spiffePath = (id, title = id) => h("span.id", {title}, splitId(id)[1] || id);
export const agentName = ({id, name}) => spiffePath(name || id, id);
export const capitalized = text => text[0].toUpperCase() + text.slice(1);
