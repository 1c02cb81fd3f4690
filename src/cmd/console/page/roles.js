// SPDX-License-Identifier: Apache-2.0
// The roles with which the console reads. An administrator has none.
import {card, chips, clipped, empty, facts, h, link} from "./dom.js";

const SCOPES = {permissions: "Permissions", paths: "Paths", parents: "Parents", agents: "Agents", dns_names: "DNS names",
  federates_with: "Trust domains"};

export function roleBadge({roles}) {
  const names = roles.map(role => role.name).join(", ");
  return link("role", {}, h(`span.tag.${names ? "info" : "quiet"}`,
    clipped(names ? `${roles.length > 1 ? "roles" : "role"} ${names}` : "admin")));
}

export function roleCards({roles}) {
  if (roles.length === 0) {
    return card("Administrator", "", empty("The console's credentials have no role, so the console shows everything."));
  }
  return roles.map(role => card(`Role ${role.name}`, "The console shows only what your roles allow",
    facts(Object.entries(SCOPES).map(([key, label]) => [label, chips(role[key])]))));
}

export const roleView = () => ({title: "Role", render: status => status ? roleCards(status) : empty("Loading…")});
