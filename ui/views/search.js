// Search within a folder. The node runs the search, and stops when the request is canceled.

import { search } from "../kit/api.js";
import { fill, h, render } from "../kit/dom.js";
import { name, number, plural, size } from "../kit/format.js";
import { askToLogIn, button, crumbs, excerpt, form, heading, icon, input, linkButton, select, table } from "../kit/parts.js";
import { go, link, linkTo } from "../kit/route.js";
import { held, holdsAll, readable, sightOf } from "../kit/state.js";

const limit = 200;

export default async function showSearch({ root, key: prefix, query: { q, in: where, match, after, rev }, signal }) {
  const query = { q, in: where, match, after, rev };
  const [status, list] = [h("div.bar", { role: "status" }), h("div")];
  const stop = new AbortController();
  fill(root,
    heading(crumbs(prefix, rev), ["Search in this folder and its subfolders", !holdsAll(prefix) && ", among the keys that this edge holds", rev && `, as of revision ${number(rev)}`]),
    form((values) => go(link("search", prefix, { ...values, rev })),
      input({ type: "search", name: "q", value: q, required: true, "aria-label": "Search for" }),
      select({ name: "in", "aria-label": "Search in" }, { "": "Names and values", keys: "Names", values: "Values" }, where),
      select({ name: "match", "aria-label": "Match as" }, { "": "Ignore case", case: "Match case", regexp: "Regular expression" }, match),
      h("button.primary", "Search")),
    status, list);
  if (!q) return;

  const sight = await sightOf("key_prefix", prefix);
  let counts = "0 matches";
  let drawn = 0;
  const tell = (text, action) => render(status, action, h("span.muted", text));

  function progress({ matches, Scanned }) {
    counts = `${plural(matches.length, "match", "matches")} in ${plural(Scanned, "key")}${readable[sight]}`;
    tell(`${counts} so far…`, button("Stop", () => stop.abort()));
    if (matches.length === drawn) return;
    drawn = matches.length;
    render(list, table("Matches", [["Key", "named"], ["Value", "clipped"], ["Size", "figure"]], matches.map((m) =>
      [h("a.item", { href: linkTo(m, rev) }, icon("key"), name(m.Key)), excerpt(m), size(m.Bytes)])));
  }

  try {
    progress({ matches: [], Scanned: 0 });
    const found = await search(prefix, { ...query, ...held(prefix), limit }, AbortSignal.any([signal, stop.signal]), progress);
    if (sight === "anonymous" && !found.Scanned) {
      fill(status);
      return fill(list, askToLogIn());
    }
    progress(found);
    if (found.More) tell(`${counts}, and there are more.`, linkButton("Next matches", link("search", prefix, { ...query, after: found.matches.at(-1).Key })));
    else tell(`${counts}.`);
  } catch (error) {
    tell(`Stopped after ${counts}.`);
    if (!stop.signal.aborted) throw error;
  }
}
