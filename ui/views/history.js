// The history of a key, and the difference between any two of its versions (?from=N&to=M).

import { save } from "../actions/save.js";
import { body, fromBase64, get, getKey, path, read } from "../kit/api.js";
import { difference } from "../kit/diff.js";
import { fill, h, render } from "../kit/dom.js";
import { author, moment, number } from "../kit/format.js";
import { badge, button, crumbs, empty, heading, keyTabs, notice, table } from "../kit/parts.js";
import { go, link } from "../kit/route.js";
import { mayWrite } from "../kit/state.js";
import { typeOf } from "../kit/types.js";

const page = 25;

export default async function showHistory({ root, key, query, signal, live }) {
  const target = path("history", key);
  const [writable] = await mayWrite(["key", key]);
  const [list, compared] = [h("div.stack.versions-list"), h("div")];
  const chosen = { from: Number(query.from), to: Number(query.to) };
  let pages = 1;
  let drawn;
  fill(root, heading(crumbs(key)), keyTabs(key, "history"), list, compared);

  /** versionAt returns the version of the key that was current at a revision. */
  const versionAt = async (revision, known) =>
    known.find((c) => c.Index === revision) ?? (await get(target, { to: revision, limit: 1 }, signal))?.[0];

  const refresh = live("data", async () => {
    const changes = [];
    let next, oldest;
    for (let i = 0; i < pages && next !== null; i++) {
      const reply = await read(target, { limit: page, to: next }, signal);
      changes.push(...await body(reply) ?? []);
      next = reply.headers.get("X-Holdfast-Next");
      oldest = Number(reply.headers.get("X-Holdfast-Oldest"));
    }
    const compacted = !next && oldest > 1 && h("p.muted", `History before revision ${number(oldest)} has been compacted, so older changes may be missing. `,
      h("code", "holdfast kv history"), " continues in the backup.");
    if (changes.length === 0) return render(list, empty("No history", "The retained history has no changes to this key."), compacted);
    const to = await versionAt(chosen.to || changes[0].Index, changes);
    const from = to && await versionAt(chosen.from || to.Index - 1, changes);
    const pair = { from: from?.Index, to: to?.Index };
    const older = () => {
      pages++;
      refresh();
    };
    render(list, rows(changes, pair), next && h("div", button("Older versions", older)), compacted);
    if (drawn !== `${pair.from} ${pair.to}`) fill(compared, comparison(from, to));
    drawn = `${pair.from} ${pair.to}`;
  });

  function choose(pair) {
    history.replaceState(null, "", link("history", key, Object.assign(chosen, pair)));
    refresh();
  }

  async function putBack({ Index, KV }) {
    const base = await getKey(key);
    const warning = !base && KV.Session && notice("warn", "The key may have ended with its session.", "Saving it again makes it permanent.");
    const outcome = await save({ key, base, bytes: fromBase64(KV.Value), flags: KV.Flags, ttl: KV.TTL, warning, reason: `restore revision ${Index}` });
    if (outcome && !outcome.done) go(link("edit", key));
  }

  function rows(changes, pair) {
    const side = (end, label, { Index }) => button(label, () => choose({ ...pair, [end]: Index }),
      { "aria-pressed": String(pair[end] === Index), "aria-label": `Compare ${end} revision ${Index}` });
    return table("Versions", [["Compare", "tight"], ["Time", "tight"], ["Revision", "tight"], "Author", "Address", "Reason", writable && ["Action", "figure"]], changes.map((c, i) => [
      [side("from", "from", c), " ", side("to", "to", c)],
      h("a.item", { href: link("key", key, { rev: c.Index }) }, moment(c.Time, "unknown time")),
      [number(c.Index), " ", c.Op === "delete" ? badge("deleted", "bad") : i === 0 && badge("current", "good")],
      author(c.Author) || "–", c.Author?.Address ?? "–", c.Author?.Reason,
      i > 0 && c.Op !== "delete" && button("Restore…", () => putBack(c), { "aria-label": `Restore revision ${c.Index}` }),
    ]));
  }
}

const flagsOf = ({ Flags, Value }) => typeOf(Flags, fromBase64(Value)) ?? `flags ${Flags}`;

function comparison(from, to) {
  if (!to) return empty("That version is no longer in the history");
  const title = from ? `From revision ${number(from.Index)} to ${number(to.Index)}` : `Revision ${number(to.Index)} (no earlier version in the history)`;
  return h("section.card",
    h("h2.strip", title, from && from.KV.Flags !== to.KV.Flags && badge(`${flagsOf(from.KV)} → ${flagsOf(to.KV)}`)),
    difference(fromBase64(from?.KV.Value), fromBase64(to.KV.Value)));
}
