// UI components that the views share.

import { $, fill, h, svg } from "./dom.js";
import { name } from "./format.js";
import { link } from "./route.js";

const shapes = {
  folder: "M2 4.5a1 1 0 0 1 1-1h3L7.5 5H13a1 1 0 0 1 1 1v6a1 1 0 0 1-1 1H3a1 1 0 0 1-1-1z",
  key: "M4.5 2H9l3.5 3.5V13a1 1 0 0 1-1 1h-7a1 1 0 0 1-1-1V3a1 1 0 0 1 1-1zM9 2v3.5h3.5",
  lock: "M3.5 7h9v6.5h-9zM5.5 7V5a2.5 2.5 0 0 1 5 0v2",
  chevron: "m6 4 4 4-4 4",
  leader: "M2.5 12.5 2 4.5l3.5 3L8 3l2.5 4.5 3.5-3-.5 8z",
  node: "M2.5 3h11v4h-11zM2.5 9h11v4h-11zM5 5h.01M5 11h.01",
  good: "m3 8.5 3.2 3L13 4.5",
  info: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2zM8 7.5V11M8 5.2h.01",
  warn: "M8 2.5 14 13H2zM8 6.5V9M8 11h.01",
  bad: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2zM8 5v3.5M8 10.8h.01",
};

export const icon = (shape) => svg(`svg.icon.icon-${shape}`, { viewBox: "0 0 16 16", "aria-hidden": "true" }, svg("path", { d: shapes[shape] }));

/** badge renders a label. tone is "good", "info", "warn", "bad" or empty. */
export const badge = (text, tone = "") => h(`span.badge.${tone}`, text);

/** notice renders a message, followed by advice on the next step. */
export const notice = (tone, what, ...next) => h(`div.notice.${tone}`, icon(tone), h("div", h("strong", what), " ", next));

/** mirrored renders a notice that the keys are a read-only mirror, if id is set. */
export const mirrored = (id) => id && notice("info", "This is a read-only mirror.", `Edit these keys at the source of the mirror ${id}. `, advice("Run holdfast copy mirrors to find the source."));

export const sentence = (text) => text && `${text[0].toUpperCase()}${text.slice(1).replace(/[^.]$/, "$&.")} `;

/** A command in the node's advice has no quotes. It ends at punctuation, or at the word with which the sentence continues. */
const continuations = "against|and|at|explains|first|for|from|if|in|lists|now|on|or|shows|that|then|to|when|which|with";
const commandOrFlag = new RegExp(`(\\bholdfast(?: (?!(?:${continuations})(?![\\w-]))[\\w-]+(?:[./=:]+[\\w-]+)*)+|(?<![\\w-])--[a-z][\\w-]*)`);

/** advice renders text from the node as a sentence, with its commands and flags as code. */
export function advice(text) {
  const whole = text?.startsWith("holdfast ") ? `${text} ` : sentence(text);
  return whole?.split(commandOrFlag).map((part, i) => (i % 2 ? h("code", part) : part));
}

export function failure({ code, message, outcome, hint }) {
  const repeated = outcome && `${message} ${hint}`.toLowerCase().includes(outcome.toLowerCase().replace(/\.$/, ""));
  if (code !== "outside_subset") return notice("bad", sentence(message), !repeated && sentence(outcome), advice(hint));
  return notice("info", "This edge does not hold these keys.", sentence(outcome), "They may exist in the cluster. To see them, open the web UI of a voter or a learner.");
}

export const empty = (what, ...more) => h("div.empty", h("strong", what), h("p", more));

/** askToLogIn takes the place of an empty list, when that is empty because the user has not logged in. */
export const askToLogIn = () => empty("This cluster requires an ACL token", button("Log in", () => $("#account").click(), { kind: "primary" }));

/**
 * toast shows a notification. Plain text disappears by itself. Any other toast stays until it is dismissed or
 * replaced.
 */
export function toast(text, ...actions) {
  const dismiss = h("button.plain", { "aria-label": "Dismiss", onclick: () => box.remove() }, "✕");
  const box = h("div.toast", h("span", text), actions, dismiss);
  fill($("#toast"), box);
  if (!actions.some(Boolean) && typeof text === "string") setTimeout(() => box.remove(), 8000);
}

/**
 * button renders a button that runs action and shows any error. It ignores clicks while action is running. key is the
 * keyboard shortcut.
 */
export function button(label, action, { kind = "", key, ...attributes } = {}) {
  const onclick = async ({ currentTarget: self }) => {
    if (self.running) return;
    self.running = true;
    try {
      await action();
    } catch (error) {
      if (error.name !== "AbortError") toast(failure(error));
    }
    self.running = false;
  };
  return h(`button.${kind}`, { type: "button", "aria-keyshortcuts": key, ...attributes, onclick }, label);
}

export const linkButton = (label, href, { kind = "", key } = {}) => h(`a.button.${kind}`, { href, "aria-keyshortcuts": key }, label);

export const input = (attributes) => h("input", { autocomplete: "off", spellcheck: "false", autocapitalize: "off", ...attributes });

export const field = (label, control) => h("label.field", h("span", label), control);

export const select = (attributes, options, chosen) =>
  h("select", attributes, Object.entries(options).map(([value, label]) => h("option", { value, selected: value === chosen }, label)));

/** form renders a form that calls submit with the values of its controls. */
export function form(submit, ...controls) {
  const onsubmit = (event) => {
    event.preventDefault();
    submit(Object.fromEntries(new FormData(event.target)));
  };
  return h("form.bar", { onsubmit }, controls);
}

/**
 * table renders a table. Each column is a title or [title, class], and each row is an array of cells. Falsy columns
 * are omitted. On a phone, columns of the class "aside" are hidden. If the others may not fit, each row becomes a
 * block of labeled cells.
 */
export function table(label, columns, rows) {
  const titles = columns.map((column) => (Array.isArray(column) ? column[0] : column));
  const classes = columns.map((column) => (Array.isArray(column) && column[1]) || "");
  const onPhone = classes.filter((kind, i) => columns[i] && !kind.includes("aside"));
  const stacks = onPhone.length > (onPhone.includes("clipped") ? 3 : 2);
  const cells = (tag, row) => columns.map((column, i) => column && h(`${tag}.${classes[i]}`, { "data-title": stacks && typeof titles[i] === "string" && titles[i] }, row[i]));
  return h("div.card.scrolls", h(`table.${stacks ? "stacks" : ""}`, { "aria-label": label },
    h("thead", h("tr", cells("th", titles))),
    h("tbody", rows.map((row) => h("tr", cells("td", row))))));
}

export const facts = (pairs) => h("dl.facts", Object.entries(pairs).map(([term, value]) => value && h("div", h("dt", term), h("dd", value))));

/** crumbs renders breadcrumbs for a key or folder, with links to its parent folders. */
export function crumbs(key, rev) {
  let prefix = "";
  const parts = (key.match(/[^/]*\/|[^/]+/g) ?? []).map((part) => {
    prefix += part;
    return prefix === key ? name(part) : h("a", { href: link("keys", prefix, { rev }) }, name(part));
  });
  return key ? [h("a", { href: link("keys", "", { rev }) }, "All keys"), icon("chevron"), parts] : "All keys";
}

export const heading = (title, subtitle, ...actions) =>
  h("div.heading", h("div", h("h1", title), subtitle && h("p.muted", subtitle)), h("div.actions", actions));

export const keyTabs = (key, open) => h("nav.tabs", { "aria-label": "Views of the key" },
  [["key", "Value", "v"], ["history", "History", "h"]].map(([view, label, shortcut]) =>
    h("a", { href: link(view, key), "aria-current": view === open && "page", "aria-keyshortcuts": shortcut }, label)));

/** excerpt renders the excerpt of a value in a search result. */
export function excerpt({ Excerpt: parts, Bytes }) {
  if (!parts || !Bytes) return h("i", Bytes ? "binary" : "empty");
  return h("code", parts[0], parts[1] && h("mark", parts[1]), parts[2]);
}
