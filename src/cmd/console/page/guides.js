// SPDX-License-Identifier: Apache-2.0
// The commands for everyday tasks, because the console itself changes nothing.
import {card, h, prose} from "./dom.js";

const GUIDES = {
  agents: ["Add an agent",
    "Create a token for the machine: `trefoil agent token -name NAME`",
    "On that machine, run as root: `trefoil-agent enroll TOKEN`"],
  entries: ["Give a workload an identity",
    "Register it on an agent: `trefoil entry create -spiffeID /PATH -parentID /host/AGENT -selector unix:user:USER`",
    "On the agent's machine, check the result as that user: `trefoil-agent api fetch x509`"],
  access: ["Give a person read access",
    "Create a role: `trefoil role set -name ROLE -allow read`",
    "On a server, create a token: `trefoil login token -name NAME -role ROLE`",
    "On the person's machine, run: `trefoil login TOKEN`"],
};

export function guides(names = Object.keys(GUIDES)) {
  return card("How to", "Replace the words in capitals", names.map(name => GUIDES[name]).map(([title, ...steps]) =>
    h("details.record", h("summary", title), h("ol", steps.map(step => h("li", prose(step)))))));
}
