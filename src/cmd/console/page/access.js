// SPDX-License-Identifier: Apache-2.0
// Who the console's user is, and the cluster's roles and logins. An administrator has no role.
import {pollAudited} from "./api.js";
import {card, chips, clipped, empty, facts, h, link, prose, state, table, whenLoaded} from "./dom.js";
import {relative} from "./format.js";
import {guides} from "./guides.js";

const SCOPES = {members: "Members", permissions: "Permissions", paths: "Paths", parents: "Parents", agents: "Agents",
  dns_names: "DNS names", federates_with: "Trust domains"};
const LOGIN_TONES = {active: "good", unused: "info"};

const roleNames = ({roles}) => roles.map(role => role.name).join(", ");

export function userBadge(status) {
  return link("access", {}, h(`span.tag.${status.roles.length > 0 ? "info" : "quiet"}`,
    clipped(`${status.user.replace(/^spiffe:\/\/[^/]*/, "")} · ${roleNames(status) || "admin"}`)));
}

const roleCard = role => card(`Role ${role.name}`, "",
  facts(Object.entries(SCOPES).map(([key, label]) => [label, chips(role[key] ?? [])])));

function loginTable({logins}) {
  const valid = logins.filter(login => login.state in LOGIN_TONES).sort((a, b) => a.name.localeCompare(b.name));
  return valid.length === 0 ? empty("There are no valid logins.") : table([
    ["Name", login => h("strong", login.name), "name"],
    ["Role", login => login.role || "full admin rights"],
    ["State", login => state(LOGIN_TONES[login.state], login.state)],
    ["Client", login => h("span", `${login.client} ${login.address}`), "name"],
    ["Expires", login => relative(Number(login.expires_at))],
    ["To revoke", login => prose(`\`trefoil login revoke ${login.id}\``)],
  ], valid);
}

export function accessView(context) {
  const logins = pollAudited("logins", {}, context), roles = pollAudited("roles", {}, context);
  const render = status => !status ? empty("Loading…") : [
    card("You", "", facts([["Name", status.user], ["Connected with", status.credentials],
      ["Roles", roleNames(status) || "None, so you have full admin rights"]])),
    status.roles.map(roleCard),
    card("Logins", "", whenLoaded(logins, loginTable)),
    roles.data?.roles.length > 0 ? h("div.columns", roles.data.roles.map(({role}) => roleCard(role)))
      : card("Roles", "", whenLoaded(roles, () => empty("There are no roles."))),
    guides(["access"]),
  ];
  return {title: "Access", render};
}
