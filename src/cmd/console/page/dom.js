// SPDX-License-Identifier: Apache-2.0
// Builds and updates the document. Every string becomes a text node or an attribute value, and never markup.

// Control characters and direction overrides could make one name look like another.
const INVISIBLE = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200b-\u200f\u2028-\u202e\u2066-\u2069\ufeff]/g;

const OUTDATED_S = 10, COPIED_MS = 2000;
// A command has only plain words and single-quoted text, so a shell expands nothing in it and runs nothing else.
const COMMAND = /trefoil(?:-agent)? (?:[\w @%+=:,./-]|'[^'\n\t]*'|\\')+/;
const CODE = new RegExp(`\`(?:(${COMMAND.source})|([^\`]*))\``);

function visible(text) {
  return String(text).replace(INVISIBLE, c => "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0"));
}

// Children may be nested arrays. Absent values, false and "" are skipped.
function toNodes(children) {
  return children.flat(Infinity)
    .filter(child => child !== null && child !== undefined && child !== false && child !== "")
    .map(child => child instanceof Node ? child : document.createTextNode(visible(child)));
}

function setAttribute(element, name, value) {
  // The content security policy forbids the style attribute, but not the style object.
  if (name === "style") element.style.cssText = value;
  else element.setAttribute(name, value);
}

// h("td.number", {title: "..."}, children...). The attributes are optional.
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag);
  if (classes.length > 0) element.className = classes.join(" ").trim();
  if (children[0]?.constructor === Object) {
    for (const [name, value] of Object.entries(children.shift())) setAttribute(element, name, value);
  }
  element.append(...toNodes(children));
  return element;
}

function patch(old, next) {
  if (old.nodeName !== next.nodeName) {
    old.replaceWith(next);
  } else if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== next.data) old.data = next.data;
  } else if (!old.isEqualNode(next)) {
    for (const name of old.getAttributeNames()) {
      if (!next.hasAttribute(name) && name !== "open") old.removeAttribute(name); // the user opens <details>
    }
    for (const {name, value} of next.attributes) {
      if (old.getAttribute(name) !== value) setAttribute(old, name, value);
    }
    update(old, [...next.childNodes]);
  }
}

// Changes only what differs, so that the selection, the focus and tooltips survive each refresh.
export function update(parent, ...children) {
  const old = [...parent.childNodes], next = toNodes(children);
  next.forEach((node, i) => i < old.length ? patch(old[i], node) : parent.append(node));
  old.slice(next.length).forEach(node => node.remove());
}

// --- parts that several views use ---

// Parameters are an object or a list of pairs. Empty values are omitted.
export function queryText(parameters) {
  const pairs = Array.isArray(parameters) ? parameters : Object.entries(parameters);
  const text = pairs.filter(([, value]) => value).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
  return text.length > 0 ? "?" + text.join("&") : "";
}

export const href = (view, parameters = {}) => `#/${view}${queryText(parameters)}`;
export const link = (view, parameters, ...children) => h("a", {href: href(view, parameters)}, children);

// A tone is good, warn, bad, info or quiet.
export const state = (tone, text) => h(`span.state.${tone}`, text);
export const tag = (tone, text) => h(`span.tag.${tone}`, text);
export const quiet = (...children) => h("span.quiet", children);
// One line, which is cut if it is too long. The tooltip has the whole text.
export const clipped = text => h("span.clipped", {title: text}, text);
export const chips = texts => texts.map(text => h("code.chip", text));
export const empty = (...children) => h("p.empty", children);

export function card(title, aside, ...children) {
  return h("section.card", h("div.card-head", h("h2", title), h("span.aside", aside)), children);
}

// A list of [name, value]. Omits the facts that have no value.
export function facts(pairs) {
  const present = pairs.filter(([, value]) => value && value.length !== 0);
  return h("dl", present.map(([name, value]) => [h("dt", name), h("dd", value)]));
}

// A column is [heading, function of the row, optional class]. `noteOf` gives a text for the full width below a row.
// `headingOf` gives one above a row.
export function table(columns, rows, noteOf = () => null, headingOf = () => null) {
  const lines = (row, i) => [headingOf(row, i) && h("tr.group", h("td", {colspan: columns.length}, headingOf(row, i))),
    h("tr", columns.map(([heading, cell, kind = ""]) => h(`td.${kind}`, {"data-heading": heading}, cell(row)))),
    noteOf(row) && h("tr", h("td.reason", {colspan: columns.length}, noteOf(row)))];
  return h("div.scroll", h("table",
    h("thead", h("tr", columns.map(([heading, , kind = ""]) => h(`th.${kind}`, heading)))),
    h("tbody", rows.map(lines))));
}

export function tile(label, value, detail, target) {
  const parts = [h("span.label", label), h("strong", value), h("span.detail", detail)];
  return target ? h("a.tile", {href: href(target)}, parts) : h("div.tile", parts);
}

let copied = {};

// Elements are replaced on each refresh, so the document handles the click.
document.addEventListener("click", async ({target}) => {
  if (!target.matches("button.copy")) return;
  const text = target.previousSibling.textContent;
  getSelection().selectAllChildren(target.previousSibling);
  try {
    await navigator.clipboard.writeText(text);
    copied = {text, until: performance.now() + COPIED_MS};
    target.textContent = "Copied";
  } catch {
    // The browser denies the clipboard. The command stays selected, so the user can copy it.
  }
});

let connection = null;
export const setConnection = value => connection = value;

// The terminal may select another cluster than this page shows. So a command gets the console's connection flags, and
// has no Copy button if it cannot take them. The agent's commands act on their own machine.
function command(text) {
  const isDirected = connection?.commands.some(words => `${text} `.startsWith(`trefoil ${words} `));
  return isDirected ? copyable(text + connection.flags)
    : text.startsWith("trefoil-agent ") ? copyable(text) : h("code", text);
}

const copyable = text => h("span.command", h("code", text),
  h("button.copy", {type: "button"}, copied.text === text && performance.now() < copied.until ? "Copied" : "Copy"));

// A message can also begin with a node's name, whose case must not change.
export const sentence = text =>
  text.replace(/^(?=(an?|the|there|these|this|no|run|check|create|agent|entry) )./, letter => letter.toUpperCase());

// Advice has its commands between backticks, or on lines of their own. Findings, errors and notes can quote an
// outsider's text, which could imitate a command, so they never go through this function.
export function prose(text) {
  const parts = sentence(text).replace(/(?<=^|\n)trefoil [^`\n]*(?=\n|$)/g, "`$&`").split(CODE);
  return parts.map((part, i) => part && [String, command, code => h("code", code)][i % 3](part));
}

export function finding(tone, label, subject, text, remedy) {
  return h("div.problem", tag(tone, label), h("div", subject && h("p", subject), text && h("p", sentence(text)),
    remedy && h("p.remedy", prose(remedy))));
}

export function failure({code, error}) {
  return empty(code === "PermissionDenied" ? `Not shown: ${error}.` : `Cannot load this data: ${error}`);
}

// Shows a feed's data, with a note if it is outdated.
export function whenLoaded(reading, render, outdatedS = OUTDATED_S) {
  if (reading?.code === "PermissionDenied") return failure(reading);
  if (!reading?.data) return reading?.error ? failure(reading) : empty("Loading…");
  const age = Math.round(reading.age_ms / 1000);
  const cause = reading.error ? `: ${reading.error}` : age > outdatedS && ". Updating…";
  return [cause && h("p.note.outdated", `This data is ${age} s old${cause}`), render(reading.data)];
}
