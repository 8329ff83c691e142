// The paginated listing of a folder, in its current state or at a past revision.

import { count, search } from "../kit/api.js";
import { fill, h, render } from "../kit/dom.js";
import { author, moment, name, number, parentOf, plural, size } from "../kit/format.js";
import { askToLogIn, badge, button, crumbs, empty, excerpt, form, heading, icon, input, linkButton, mirrored, notice, table } from "../kit/parts.js";
import { go, link, linkTo } from "../kit/route.js";
import { held, holdsAll, readable, sightOf, state, writeRights } from "../kit/state.js";

const page = 100; // small enough that a selection fits in one transaction

const action = (file) => import(`../actions/${file}.js`);

/**
 * pageBefore maps the start of a page to the start of the previous page, for the pages that the user has reached by
 * paging forward.
 */
const pageBefore = new Map();

export default function showFolder({ root, key: prefix, query, signal, live }) {
  const { rev, at, after, begins = "" } = query;
  const [top, tools, list] = [h("div.stack"), h("div.actions.far"), h("div.stack")];
  const selected = new Set();
  const here = (changed) => link("keys", prefix, { rev, at, begins, ...changed });
  const jump = (values) => go(values.begins.endsWith("/") ? link("keys", prefix + values.begins, { rev, at }) : here(values));
  // A URL path cannot end in /. or /.., so use a search for names that begin with those.
  const [under, filter] = /^\.\.?$/.test(begins) ? [prefix, { q: `^\\.{${begins.length}}`, match: "regexp", in: "keys" }] : [prefix + begins];
  let shown;

  fill(root, top, h("div.bar",
    form(jump, input({ name: "begins", value: begins, placeholder: "Name begins with…", "aria-label": "Name begins with" })),
    tools), list);

  live("data", async () => {
    const [found, amount, sight] = await Promise.all([
      search(under, { ...filter, ...held(under), separator: "/", limit: page, after, rev }, signal),
      !rev && count(prefix, held(prefix), signal),
      sightOf("key_prefix", prefix),
    ]);
    const [own, all, ...each] = await writeRights(["key", prefix], ["key_prefix", prefix], ...found.matches.map((e) => [e.Folder ? "key_prefix" : "key", e.Key]));
    const entries = found.matches.map((e, i) => ({ ...e, ...each[i] }));
    shown = { amount, sight, entries, mayAdd: own.writable, mayAll: all.writable, mirror: own.mirror, more: found.More };
    draw();
    if (!performance.getEntriesByName("folder shown").length) performance.mark("folder shown");
  });

  function draw() {
    const { amount, mayAdd, mayAll, entries, sight } = shown;
    const blind = sight !== "all" && (amount ? amount.Keys === 0 : entries.length === 0 && !begins && !after); // The folder may well have keys.
    render(top,
      heading(crumbs(prefix, rev), amount && !blind && `${plural(amount.Keys, "key")}${readable[sight]} · ${size(amount.Bytes)}${holdsAll(prefix) ? "" : " at this edge"}`,
        linkButton("Changes", link("changes", prefix)),
        button("Point in time…", async () => (await action("undo")).chooseMoment(prefix)),
        !blind && button("Export", async () => (await action("files")).exportFolder(prefix, rev)),
        mayAdd && !rev && [
          button("Import…", async () => (await action("files")).importFolder(prefix)),
          linkButton("New key", link("new", prefix), { kind: "primary", key: "n" }),
        ]),
      mirrored(shown.mirror),
      rev && notice("info", ["Showing this folder as of ", at && [moment(at), ", "], `revision ${number(rev)}.`], h("a", { href: link("keys", prefix) }, "Show the current state"),
        state.edge && ". To compare or restore a folder, open the web UI of a voter or a learner."));
    render(tools, rev ? !state.edge && button(mayAll ? "Restore this revision…" : "Compare with the current state", async () => (await action("undo")).goBack(prefix, rev, mayAll, signal), { kind: "primary" }) : changers());
    render(list, entries.length ? rows() : nothing(), pager());
  }

  /**
   * changers returns the buttons that act on the selection or, if nothing is selected, on the folder itself. The
   * folder has no buttons while a filter hides part of it.
   */
  function changers() {
    const chosen = shown.entries.filter((e) => selected.has(e.Key));
    const whole = chosen.length === 0;
    if (whole && !(shown.mayAll && prefix.endsWith("/") && shown.amount.Keys && !begins)) return null;
    const entries = whole ? [{ Key: prefix, Folder: true }] : chosen;
    const then = (folder) => {
      selected.clear();
      if (whole) go(link("keys", folder));
      else draw();
    };
    const carry = (move) => async () => {
      const to = await (await action("copy")).copy(entries, { move, folder: prefix });
      if (to !== undefined) then(to);
    };
    return [
      h("span.muted", whole ? "This folder:" : `${chosen.length} selected:`),
      button("Copy…", carry(false)),
      chosen.every((e) => e.writable) && [
        button("Move or rename…", carry(true)),
        button("Delete…", async () => await (await action("delete")).remove(entries) && then(parentOf(prefix)), { kind: "danger", key: !whole && "Delete" }),
      ],
    ];
  }

  function checkbox(label, entries) {
    const onchange = ({ target }) => {
      entries.forEach((e) => (target.checked ? selected.add(e.Key) : selected.delete(e.Key)));
      draw();
    };
    return h("input", { type: "checkbox", "aria-label": label, checked: entries.every((e) => selected.has(e.Key)), onchange });
  }

  function rows() {
    const { entries } = shown;
    const selectable = !rev && entries.some((e) => e.writable || e.mirror);
    return table("Contents of the folder",
      [selectable && [checkbox("Select all on this page", entries), "tight"], ["Name", "named"], ["Value", "clipped"], ["Size", "figure.aside"], ["Changed", "aside"], state.guarded && ["Author", "aside"]],
      entries.map((e) => [
        checkbox(`Select ${e.Key}`, [e]),
        h("a.item", { href: linkTo(e, rev) }, icon(e.Folder ? "folder" : "key"),
          e.Key === prefix ? h("i", "(key with the folder's own name)") : name(e.Key.slice(prefix.length)), e.Locked && badge("locked", "warn")),
        e.Folder ? e.Keys && plural(e.Keys, "key") : excerpt(e),
        !(e.Folder && rev) && size(e.Bytes),
        !e.Folder && moment(e.Time, `revision ${number(e.ModifyIndex)}`),
        author(e.Author),
      ]));
  }

  function nothing() {
    const { sight, amount } = shown;
    if (sight === "anonymous" && !amount?.Keys) return askToLogIn();
    if (!holdsAll(under)) return empty(`This edge holds no keys here${readable[sight]}`, "The cluster may have others.");
    if (begins && amount?.Keys) return empty(["No name here begins with ", name(begins)], sight !== "all" && `Only the keys${readable[sight]} are listed.`);
    return empty(`No keys here${readable[sight]}`,
      !rev && !shown.mayAdd && (state.editing ? "To open a folder that your token can write to, type its name above with a / at the end." : "Turn on Edit to create or import keys."));
  }

  function pager() {
    const last = shown.entries.at(-1)?.Key;
    if (shown.more) pageBefore.set(last, after);
    return h("div.actions",
      after && linkButton("First page", here()),
      pageBefore.has(after) && linkButton("Previous page", here({ after: pageBefore.get(after) })),
      shown.more && linkButton("Next page", here({ after: last })));
  }
}
