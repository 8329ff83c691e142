// A live feed of the changes under a folder, newest first.

import { indexOf, lines, parse, path, read, request } from "../kit/api.js";
import { fill, h, pause, render } from "../kit/dom.js";
import { author, moment, name, number } from "../kit/format.js";
import { askToLogIn, badge, button, empty, failure, form, heading, input, linkButton, select, table } from "../kit/parts.js";
import { go, link } from "../kit/route.js";
import { held, isOld, on, pulse, readable, sightOf, state } from "../kit/state.js";
import { glimpse } from "../kit/value.js";

const kept = 200; // the maximum number of rows
const ofOneRevision = 20; // the maximum rows per revision
const maxDropped = 1000; // the number of further changes in a revision that cost about as much as a new stream
const usualReach = 200; // how many revisions back the feed starts by default
const drawEvery = 250;

const tones = { created: "good", changed: "info", deleted: "bad", locked: "warn", unlocked: "" };

const kindOf = (c) => ({ delete: "deleted", lock: "locked", unlock: "unlocked" })[c.Op] ?? (c.KV.CreateIndex === c.Index ? "created" : "changed");

/**
 * events yields the server-sent events of a response. EventSource is not used, because it would need the token in the
 * URL. It also yields the stream's comments.
 */
async function* events(reply) {
  let event = {};
  for await (const some of lines(reply)) {
    for (const line of some) {
      const [, field, value] = line.match(/^(\w*):? ?(.*)/s);
      if (!field && value) yield { comment: value };
      event[field] = value;
      if (field !== "data") continue;
      yield { ...event, data: parse(value) };
      event = {};
    }
  }
}

export default async function showChanges({ root, key: prefix, query, signal }) {
  const { text = "", who = "", kind = "" } = query;
  const reach = Number(query.reach) || usualReach;
  const [top, list] = [h("div"), h("div.stack")];
  const has = (wanted, ...texts) => texts.join("\n").toLowerCase().includes(wanted.toLowerCase());
  const matches = (c) => has(text, c.KV.Key) && has(who, ...Object.values(c.Author ?? {})) && (!kind || kindOf(c) === kind);
  const [sight] = await Promise.all([sightOf("key_prefix", prefix), pulse()]);
  const nothing = () => (sight === "anonymous" ? askToLogIn() : empty(`No matching changes${readable[sight]} yet`, "New changes appear here as they happen."));
  let from = Math.max(1, state.revision - reach + 1);
  let [rows, place, stream, trouble, timer] = [[], null, null, null, null];
  let [paused, replaying, atOldest] = [false, false, from === 1];
  let dropped = 0; // the changes dropped from one revision; once it reaches maxDropped, all large revisions are skipped
  let last = 0; // the latest result of lastRevision

  /** status calls the feed live only while the node's replica is current. */
  function status() {
    if (paused || trouble || state.failure) return badge("paused");
    if (isOld()) return badge(state.cutOff ? "cut off" : "behind", "warn");
    return replaying ? badge("catching up", "warn") : badge("live", "good");
  }

  function draw() {
    timer = null;
    const switchPause = () => {
      paused = !paused;
      stream?.abort();
      draw();
    };
    render(top, heading(["Changes ", status()],
      rows.length === kept ? `The latest ${kept} changes` : `Since revision ${number(from)}`,
      !atOldest && rows.length < kept && linkButton("Show older changes", link("changes", prefix, { ...query, reach: reach * 10 })),
      button(paused ? "Resume" : "Pause", switchPause)));
    render(list, trouble && failure(trouble), rows.length === 0 ? !trouble && nothing() :
      table("Changes", [["Time", "tight"], ["Change", "tight"], ["Key", "named"], ["Value", "clipped"], ["Author", "aside.brief"],
        rows.some((c) => c.Author?.Reason) && ["Reason", "aside.clipped.half"], ["Revision", "figure"]], rows.map(cells)));
  }

  /** follow reads one stream. It returns early if the next stream has to start at a different position. */
  async function follow() {
    stream = new AbortController();
    const reply = await request(path("changes", prefix), {
      query: { ...held(prefix), stream: true, stale: true, from }, headers: place && { "Last-Event-ID": place }, signal: AbortSignal.any([signal, stream.signal]),
    });
    [trouble, replaying] = [null, false];
    timer ??= setTimeout(draw, drawEvery);
    for await (const { id, event, data, comment } of events(reply)) {
      if (comment) {
        replaying = { replaying: true, replayed: false }[comment] ?? replaying;
        timer ??= setTimeout(draw, drawEvery);
        continue;
      }
      if (event === "compacted") return beginAt(data.Oldest);
      place = id ?? place;
      if (!data.KV || !matches(data)) continue;
      if (rows[0]?.crowded && rows[0].Index === data.Index) {
        if (++dropped < maxDropped) continue;
        place = String(data.Index);
        return;
      }
      const crowded = rows[ofOneRevision - 1]?.Index === data.Index;
      rows = [{ ...data, Prev: null, KV: { ...data.KV, Value: null }, value: glimpse(data.KV.Value), crowded }, ...rows.slice(0, kept - 1)];
      timer ??= setTimeout(draw, drawEvery);
      if (crowded && dropped < maxDropped) dropped = 0;
      if (crowded && await leap(data.Index)) return;
    }
    await pause(1000, signal);
  }

  /** leap jumps ahead to the folder's recent revisions during a long import, unless a filter is set. It reports whether it has. */
  async function leap(revision) {
    if (rows.length < kept || Object.keys(query).length > 0) return false;
    if (last < revision) last = await lastRevision();
    const recent = last - kept / ofOneRevision;
    if (revision >= recent) return false;
    [rows, from, atOldest, place] = [[], recent + 1, false, String(recent)];
    return true;
  }

  /** lastRevision returns the revision of the folder's last change, or 0 if the token may not list the folder. */
  async function lastRevision() {
    if (!prefix) return state.revision;
    return read(path("kv", prefix), { ...held(prefix), keys: true, limit: 1 }, signal).then((reply) => reply.text().then(() => indexOf(reply)), () => 0);
  }

  /**
   * beginAt restarts the feed at the oldest retained revision. If the start instead lies in a gap that a site
   * promotion left, it moves halfway to the current revision.
   */
  function beginAt(oldest) {
    [rows, place, last, atOldest, from] = [[], null, 0, true, oldest > from ? oldest : Math.min(state.revision + 1, Math.floor((from + state.revision) / 2) + 1)];
    return pause(drawEvery, signal);
  }

  fill(root, top,
    form(({ folder, ...filters }) => go(link("changes", folder, { ...filters, reach: query.reach })),
      input({ name: "folder", value: prefix, placeholder: "Folder", "aria-label": "Folder" }),
      input({ name: "text", value: text, placeholder: "Key contains", "aria-label": "Key contains" }),
      input({ name: "who", value: who, placeholder: "Author, address or reason", "aria-label": "Author, address or reason" }),
      select({ name: "kind", "aria-label": "Type of change" }, { "": "All types", ...Object.fromEntries(Object.keys(tones).map((k) => [k, k])) }, kind),
      h("button", "Filter")),
    list);
  draw();
  on("pulse", () => (timer ??= setTimeout(draw, drawEvery)), signal);
  document.addEventListener("visibilitychange", () => stream?.abort(), { signal }); // A hidden tab releases its connection.
  while (!signal.aborted) {
    try {
      await (paused || document.hidden ? pause(drawEvery, signal) : follow());
    } catch (error) {
      if (error.name === "AbortError") continue;
      if (error.code === "compacted") {
        await beginAt(error.oldest);
        continue;
      }
      trouble = error;
      draw();
      await pause(2000, signal);
    }
  }
}

const withTooltip = (text) => text && h("span", { title: text }, text);

const cells = (c) => [
  moment(c.Time),
  badge(kindOf(c), tones[kindOf(c)]),
  [h("a.item", { href: link("history", c.KV.Key, { to: c.Index }) }, name(c.KV.Key)), c.crowded && h("small", "Any further changes in this revision are not shown.")],
  c.Op !== "delete" && c.value.cloneNode(true),
  withTooltip(author(c.Author) || c.Author?.Address),
  withTooltip(c.Author?.Reason),
  number(c.Index),
];
