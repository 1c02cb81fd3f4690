// SPDX-License-Identifier: Apache-2.0
// The timeline of each node's CAs and JWT keys.
import {pollAll} from "./api.js";
import {card, empty, h, prose, quiet, state, tag, whenLoaded} from "./dom.js";
import {relative, utc} from "./format.js";

const TONES = {active: "good", prepared: "info", old: "quiet", orphaned: "quiet", upstream: "quiet", foreign: "quiet"};
const MEANINGS = {
  active: "signs now",
  prepared: "signs next",
  old: "no longer signs, and is still trusted",
  orphaned: "belongs to a removed server",
  upstream: "is a root above the nodes' CAs",
  foreign: "is trusted, and belongs to no node",
};
const HOUR = 3600, DAY = 24 * HOUR;
const STEPS = [10, 60, 300, 900, HOUR, 3 * HOUR, 6 * HOUR, 12 * HOUR, DAY, 2 * DAY, 7 * DAY, 30 * DAY, 90 * DAY];
const TICKS_MAX = 7;

// The scale follows the nodes' own authorities. A root that lasts for years would squeeze them into a line.
function makeScale(now, authorities) {
  const own = authorities.filter(authority => ["active", "prepared", "old"].includes(authority.state));
  const times = [now, ...(own.length > 0 ? own : authorities).flatMap(a => [a.issued_at, a.expires_at])];
  const first = Math.min(...times.filter(Boolean)), last = Math.max(...times, first + 60);
  const from = first - (last - first) * 0.04, to = last + (last - first) * 0.02;
  const step = STEPS.find(s => (to - from) / s <= TICKS_MAX) ?? Math.ceil((to - from) / TICKS_MAX / DAY) * DAY;
  const percent = time => Math.min(100, Math.max(0, (time - from) / (to - from) * 100));
  const ticks = [];
  for (let time = Math.ceil(from / step) * step; time < to; time += step) ticks.push(time);
  return {now, step, ticks, percent, at: time => ({style: `left: ${percent(time).toFixed(2)}%`})};
}

function axis(scale) {
  const date = {timeZone: "UTC", month: "short", day: "numeric", year: scale.step >= 30 * DAY ? "numeric" : undefined};
  const label = time => time % DAY === 0 ? new Date(time * 1000).toLocaleDateString("en-US", date)
    : utc(time).slice(11, scale.step < 60 ? 19 : 16);
  const fits = time => Math.abs(scale.percent(time) - scale.percent(scale.now)) > 7 &&
    Math.abs(scale.percent(time) - 50) < 47;
  return h("div.track", scale.ticks.filter(fits).map(time => h("span.tick", scale.at(time), label(time))),
    h("span.tick.now", scale.at(scale.now), "now"));
}

function bar(scale, authority) {
  const left = scale.percent(authority.issued_at), right = scale.percent(authority.expires_at || Infinity);
  const title = [authority.issued_at && `issued ${utc(authority.issued_at)}`,
    authority.expires_at && `expires ${utc(authority.expires_at)}`].filter(Boolean).join(", ");
  return h("div.track", scale.ticks.map(time => h("i.grid", scale.at(time))),
    h(`i.bar.${authority.tainted ? "bad" : TONES[authority.state] ?? "quiet"}`,
      {style: `left: ${left.toFixed(2)}%; width: ${(right - left).toFixed(2)}%`, title}),
    h("i.now", scale.at(scale.now)));
}

function lane(all, scale, authority, isFirst) {
  const expired = authority.expires_at > 0 && authority.expires_at <= all.now;
  const owner = authority.node || (["upstream", "foreign"].includes(authority.state) ? "bundle" : "server");
  return h(`div.lane.${isFirst ? "first" : ""}`,
    h("strong", isFirst && owner),
    h("span", state(TONES[authority.state] ?? "quiet", authority.state),
      authority.tainted && tag("bad", "tainted"), expired && tag("bad", "expired"),
      authority.being_replaced && all.rotation_began_at > 0 && tag("warn", "replacing"),
      authority.may_sign_at > all.now && h("div.reason", "can sign ", relative(authority.may_sign_at))),
    h("span.mono.short-id", {title: authority.authority_id}, authority.authority_id),
    bar(scale, authority),
    h("span.number", relative(authority.expires_at)));
}

export function timeline(all, authorities) {
  if (authorities.length === 0) return empty("There are no authorities of this kind.");
  const scale = makeScale(all.now, authorities);
  const sorted = authorities.toSorted((a, b) => a.node.localeCompare(b.node) || a.issued_at - b.issued_at);
  return h("div.scroll", h("div.timeline",
    h("div.lane.heading", h("span", "Node"), h("span", "State"), h("span", "Authority ID"), axis(scale),
      h("span.number", "Expires")),
    sorted.map((authority, i) => lane(all, scale, authority, i === 0 || sorted[i - 1].node !== authority.node))));
}

function sections(all) {
  const ofKind = kind => all.authorities.filter(authority => authority.kind === kind);
  const states = Object.keys(MEANINGS).filter(name => all.authorities.some(authority => authority.state === name));
  return [
    all.rotation_began_at > 0 && h("p.note", "A rotation began ", relative(all.rotation_began_at),
      prose(". If `trefoil ca rotate` is no longer running, run it again to finish the rotation.")),
    all.unanswered.map(({node, error}) => h("p.note", `${node} did not answer: ${error}`)),
    card("X.509 CAs", "times in UTC", timeline(all, ofKind("x509"))),
    card("JWT keys", "times in UTC", timeline(all, ofKind("jwt"))),
    h("p.legend", states.map(name => h("span", state(TONES[name], name), quiet(` ${MEANINGS[name]}`)))),
  ];
}

export function authoritiesView(context) {
  const readings = pollAll({authorities: {}}, context);
  return {title: "Authorities", render: () => whenLoaded(readings.authorities, sections)};
}
