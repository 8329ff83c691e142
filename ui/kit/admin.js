// The parts that the administration views share: their styles, permission checks and lists of records.

import { get } from "./api.js";
import { fill, h, render, svg } from "./dom.js";
import { name, number, plural } from "./format.js";
import { badge, button, empty, input, table } from "./parts.js";
import { link } from "./route.js";
import { mayRead, mayWrite, on, state } from "./state.js";

const page = 50; // records
const reloadDelayPerRecord = 10; // milliseconds, so that a long list is reloaded less often

/** consistent is the query of a read that must reflect all earlier writes. */
export const consistent = { stale: false, consistent: true };

let styles;

/** loadStyles loads the style sheet of the administration views, which the first view should not have to wait for. */
export const loadStyles = () => (styles ??= new Promise((done) => {
  document.head.append(h("link", { rel: "stylesheet", href: "views/admin.css", onload: done, onerror: done }));
}));

/** intro renders a sentence about a view, next to its actions. */
export const intro = (text, ...actions) => h("div.heading.intro", h("p.muted", text), h("div.actions", actions));

export const prefixList = (prefixes) => prefixes?.length > 0 && prefixes.map((prefix) => h("div", h("code", name(prefix))));

export const withoutACLs = () => empty("This node does not use ACLs", "Every client may do everything. To use tokens, policies and roles, start all nodes with ", h("code", "--acl"), ".");

export const notAtEdge = (what) => empty(`An edge has no information about ${what}`, "Open the web UI of a voter or a learner.");

/** denied explains that the user may not see something. rule is the ACL rule that would allow it, if there is one. */
export function denied(what, rule) {
  if (!state.user) return empty(`Log in to view ${what}`, rule && ["Your token needs ", h("code", rule), "."]);
  if (rule && state.user.Root) return empty(`Your token has no permission to view ${what}`, "A token with a root prefix cannot administer the cluster.");
  return empty(`Your token has no permission to view ${what}`, rule && ["It needs ", h("code", rule), "."]);
}

/** obstacle returns the reason why the user cannot view something that needs read access to resource, or null. */
export async function obstacle(what, resource) {
  if (resource === "acl" && !state.guarded) return withoutACLs();
  if (state.edge) return notAtEdge(what);
  return await mayRead(resource) ? null : denied(what, `${resource} = "read"`);
}

/** recordTable is like table, but on a narrow screen it shows each row as a list of labeled values. */
export function recordTable(label, columns, rows) {
  const card = table(label, columns, rows);
  const titles = [...card.querySelectorAll("th")].map((th) => th.textContent);
  for (const cell of card.querySelectorAll("td")) cell.dataset.label = titles[cell.cellIndex];
  card.classList.add("records");
  return card;
}

export const warnAt = 80; // percent, as in the alert

/** usage renders the used part of a limit as text and as a bar. */
export function usage(used, limit, format) {
  if (!limit) return [format(used), h("span.muted", " (no limit)")];
  const percent = Math.floor(used * 100 / limit);
  const tone = percent >= 100 ? "bad" : percent >= warnAt ? "warn" : "info";
  return h("div.usage",
    h("div", h("span", format(used), h("span.muted", ` of ${format(limit)}`)), " ", badge(`${number(percent)} %`, tone)),
    svg(`svg.${tone}`, { "aria-hidden": "true" }, svg("rect", { width: `${Math.min(100, used * 100 / limit)}%`, height: "100%" })));
}

/** rowButton renders a button for one row. Its accessible name includes the name of the row's record. */
export const rowButton = (verb, record, action, kind) => button(`${verb}…`, action, { kind, "aria-label": `${verb} ${record}` });

/**
 * showRecords renders a list with a filter and pages, and keeps it up to date. The list has these properties:
 *
 *   nouns        the singular and the plural of what is listed
 *   about, none  an introduction, and the advice for an empty list
 *   target       the API path of the list
 *   resource     the ACL resource that a change needs write access to
 *   create       opens the dialog for a new record
 *   order        compares two records
 *   words        returns the texts of a record that the filter searches
 *   columns, row the columns of the table, and a function that returns the cells of a record
 *   actions      returns the buttons of a record; its second argument says whether changes are allowed
 *   group        optionally turns the matching records into the rows to show; its second argument redraws the list
 */
export function showRecords({ root, key: tab, query, signal, live }, list) {
  const [one, many] = list.nouns;
  const [top, rows] = [h("div"), h("div.stack")];
  let { filter = "" } = query;
  let [records, writable, first] = [[], false, 0];
  let [revision, notBefore, justChanged] = [null, 0, false];
  const bar = h("div.bar", { hidden: true }, input({ type: "search", value: filter, placeholder: `Filter ${many}`, "aria-label": `Filter ${many}`, oninput }));
  fill(root, top, bar, rows);
  fill(rows, h("p.muted", "Loading…"));

  function oninput({ target }) {
    [filter, first] = [target.value, 0];
    history.replaceState(null, "", link("admin", tab, { filter }));
    draw();
  }

  function pager(total, matches) {
    const turn = (text, by) => button(text, () => {
      first += by;
      draw();
    });
    return h("div.actions",
      h("span.muted", total > page && `${number(first + 1)} to ${number(Math.min(total, first + page))} of `,
        total !== matches && `${plural(total, "row")} for `, plural(matches, one, many)),
      first + page < total && turn("Next", page), first > 0 && turn("Previous", -page));
  }

  function draw() {
    const wanted = filter.trim().toLowerCase();
    const matching = records.filter((record) => list.words(record).some((word) => word?.toLowerCase().includes(wanted)));
    const listed = list.group?.(matching, draw) ?? matching;
    if (first >= listed.length) first = 0;
    const shown = listed.slice(first, first + page);
    const actions = shown.map((record) => list.actions(record, writable).filter(Boolean));
    bar.hidden = records.length === 0;
    render(top, intro(list.about, writable && button(`New ${one}…`, list.create, { kind: "primary", key: "n" })));
    if (matching.length === 0) return render(rows, records.length ? empty(`No ${one} matches the filter`) : empty(`No ${many}`, list.none));
    render(rows,
      recordTable(many, [...list.columns, actions.flat().length > 0 && ["Actions", "figure"]], shown.map((record, i) => [...list.row(record), h("div.actions", actions[i])])),
      pager(listed.length, matching.length));
  }

  const refresh = live("pulse", async () => {
    if (!justChanged && (revision === state.revision || Date.now() < notBefore)) return;
    // This node's replica may not have the user's own change yet.
    const [at, mode] = [state.revision, justChanged ? consistent : {}];
    justChanged = false;
    try {
      records = (await get(list.target, mode, signal)).sort(list.order);
    } catch (error) {
      if (error.status !== 403) throw error;
      notBefore = Infinity; // Each denied request would be logged.
      return fill(root, denied(many));
    }
    [writable] = await mayWrite([list.resource]);
    [revision, notBefore] = [at, Date.now() + records.length * reloadDelayPerRecord];
    draw();
  });
  on("administered", () => {
    justChanged = true;
    refresh();
  }, signal);
}

const { compare } = new Intl.Collator("en", { numeric: true });

/** by returns a function that orders records by a text field. */
export const by = (field) => (a, b) => compare(a[field], b[field]);
