// SPDX-License-Identifier: Apache-2.0
// Why an identity is or is not issued, drawn as a chain from each of its entries to the server.
import {get} from "./api.js";
import {card, empty, h, href, link, prose} from "./dom.js";
import {spiffeId} from "./format.js";

const PARTS = {entry: "Entry", parent: "Parent", alias: "Node alias", agent: "Agent", workload: "Workload",
  bundle: "Bundle", server: "Server"};
const LINKS = {ok: ["good", "✓"], note: ["warn", "!"], broken: ["bad", "✕"]};

function subject(step) {
  const text = spiffeId(step.subject);
  if (step.entry_id) return link("entry", {id: step.entry_id}, text);
  return step.part === "agent" && step.link === "ok" && step.subject ? link("agent", {id: step.subject}, text) : text;
}

function chainLink(step) {
  const [tone, mark] = LINKS[step.link];
  return h(`li.${tone}`, h("span.part", PARTS[step.part]), h("span.mark", {role: "img", "aria-label": step.link}, mark),
    h("div", step.subject && h("p.subject", subject(step)), h("p.finding", prose(step.finding)),
      step.remedy && h("p.fix", prose(step.remedy))));
}

function explanation(result, hasSelectors) {
  const {chains} = result;
  const caveat = result.issued && !hasSelectors && chains[0][0].entry_id &&
    " Only workloads with all of the entry's selectors get it.";
  return [
    h(`section.verdict.${result.issued ? "good" : "bad"}`, h("div.headline",
      h("h1", result.issued ? "Issued" : "Not issued"), h("p", spiffeId(result.spiffe_id), caveat && [".", caveat]))),
    chains.map((steps, i) => card(chains.length > 1 ? `Chain ${i + 1} of ${chains.length}` : "Chain", "",
      h("ol.chain", steps.map(chainLink)))),
    result.pods.length > 0 && card("Pods that request this SPIFFE ID and are refused", "", result.pods.map(pod =>
      h("p.note", h("strong", `${pod.namespace}/${pod.pod}`), ` in cluster ${pod.cluster}: ${pod.reason}. `,
        prose(pod.remedy)))),
  ];
}

function field(tag, name, label, placeholder, value) {
  const input = h(tag, {name, placeholder, spellcheck: "false", autocomplete: "off"});
  input.value = value;
  return h("label", label, input);
}

export function explainView({parameters, signal, redraw}) {
  const form = h("form.controls",
    field("input", "spiffe", "SPIFFE ID", "spiffe://example.org/web", parameters.get("id") ?? ""),
    field("input", "agent", "Agent (optional)", "any agent", parameters.get("agent") ?? ""),
    field("textarea", "selectors", "Workload selectors (optional, one per line)", "unix:uid:1000",
      parameters.getAll("selector").join("\n")),
    h("button", "Explain"));
  let answer = null;

  async function ask() {
    answer = null;
    const received = await get("explain", [...parameters], signal);
    if (signal.aborted) return;
    answer = received;
    redraw();
  }

  form.addEventListener("submit", event => {
    const value = name => form.elements[name].value.trim();
    const target = href("explain", [["id", value("spiffe")], ["agent", value("agent")],
      ...value("selectors").split("\n").map(line => ["selector", line.trim()])]);
    event.preventDefault();
    if (target !== location.hash) location.hash = target;
    else if (parameters.get("id")) ask();
    redraw();
  });

  function render() {
    if (!parameters.get("id")) return empty("Enter a SPIFFE ID to see why it is or is not issued.");
    if (answer === null) return empty("Checking…");
    if (!answer.data) return empty(`Cannot explain this identity: ${answer.error ?? "the console did not answer"}`);
    return explanation(answer.data, parameters.has("selector"));
  }

  if (parameters.get("id")) ask();
  return {title: "Explain", controls: form, render};
}
