// The list of locks with their holders and waiters, and the list of sessions.

import { body, get, indexOf, path, read, write } from "../kit/api.js";
import { dialog } from "../kit/dialog.js";
import { h, render } from "../kit/dom.js";
import { name, number, plural, span } from "../kit/format.js";
import { askToLogIn, badge, button, empty, heading, icon, notice, table } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { held, mayWrite, readable, sightOf, state } from "../kit/state.js";
import { showConditions } from "./conditions.js";

const page = 200; // sessions
const waitersShown = 10;

function end(s) {
  const hasTTL = /[1-9]/.test(s.TTL);
  const delay = span(s.LockDelay / 1e6);
  const choice = (label, verb, query) => ({ label, kind: "danger", run: ({ signal }) => write(`session/${verb}/${encodeURIComponent(s.ID)}`, { signal, query }) });
  return dialog({
    title: `Destroy the session ${s.Name || s.ID}?`,
    writes: true,
    content: notice("warn", s.Behavior === "delete" ? "The keys that it has locked will be deleted." : "Its locks will be released.", hasTTL
      ? `Its client may keep working until it notices. Other clients wait for ${delay}, and also for the TTL of ${s.TTL} if the session has used /v1/lock. If you skip the TTL while the client is running, a lock can have two holders.`
      : `The session has no TTL, so its client may never notice. Stop the client first, because other clients can acquire the locks after ${delay}.`),
    choices: hasTTL ? [choice("Destroy session", "revoke", { match: "queued" }), choice("Client has stopped: skip the TTL", "destroy")] : [choice("Destroy session", "destroy")],
  });
}

/**
 * listSessions returns all sessions. It keeps the last list while its index stays the same, which the read of a single
 * session shows. It reloads the list once a minute anyway, because the token's permissions may have changed.
 */
async function listSessions(last, signal) {
  if (last?.all.length && Date.now() < last.due) {
    const one = await read(`session/info/${encodeURIComponent(last.all[0].ID)}`, {}, signal).catch(() => null); // An edge refuses an ended session.
    if (one && await one.text() && indexOf(one) === last.index) return last;
  }
  const reply = await read("session/list", {}, signal);
  return { all: await body(reply), index: indexOf(reply), due: Date.now() + 60_000 };
}

export default async function showLocks({ root, key: prefix, signal, live }) {
  showConditions({ root, live }, /^(locks_|journals_unheard|revision_unreached)/);
  const [ofKeys, ofSessions] = await Promise.all([sightOf("key_prefix", prefix), sightOf("session_prefix", "")]);
  const noLocks = ofKeys === "all" && !state.edge ? "No locks are held" : `No locks on the keys${state.edge ? " of this edge" : ""}${readable[ofKeys]}`;
  let [limit, listed] = [page, null];
  const refresh = live("pulse", async () => {
    const [{ Locks, More, Partial }, current] = await Promise.all([get(path("locks", prefix), held(prefix), signal), listSessions(listed, signal)]);
    listed = current;
    const { all } = listed;
    const sessions = all.sort((a, b) => a.CreateIndex - b.CreateIndex).slice(0, limit);
    const mayEnd = await mayWrite(...sessions.map((s) => ["session", s.Node]));
    const names = new Map(all.map((s) => [s.ID, s.Name]));
    const called = (id) => names.get(id) || id.slice(0, 8);
    const waiter = (w) => h("div", w.Session ? badge(called(w.Session), "warn") : badge("watching the key"), h("span.muted", ` ${w.Address} at ${w.Node}`));
    const waiters = (some) => [some.slice(0, waitersShown).map(waiter), some.length > waitersShown && `and ${number(some.length - waitersShown)} more`];
    const more = () => {
      limit += page;
      refresh();
    };
    const title = ["Locks", prefix && [" under ", name(prefix)]];
    if (ofKeys === "anonymous" && Locks.length + all.length === 0) return render(root, heading(title), askToLogIn());
    render(root,
      heading(title, `${More ? "The first " : ""}${plural(Locks.length, "lock")}${readable[ofKeys]} · ${plural(all.length, "session")}${readable[ofSessions]}${state.edge ? " at this edge" : ""}`),
      h("div", Partial && notice("info", "The list of waiters may be incomplete.", state.edge ? "An edge knows only its own waiting clients, and the sessions of its own site." : "Some nodes have not reported their waiting clients.")),
      Locks.length === 0 ? empty(noLocks) : table("Locks", [["Key", "named"], "Held by", "Waiters (unordered)"],
        Locks.sort((a, b) => a.Key.localeCompare(b.Key)).map((lock) => [
          h("a.item", { href: link("key", lock.Key) }, icon("lock"), name(lock.Key)),
          h("span", badge(called(lock.Session), "good"), lock.Retained && h("span.muted", " the key was deleted or the session was revoked")),
          lock.Waiters.length ? waiters(lock.Waiters) : h("span.muted", "no waiters"),
        ])),
      h("h2", "Sessions"),
      sessions.length === 0 ? empty(`No sessions${readable[ofSessions]}`) : table("Sessions", ["Name", ["ID", "aside"], sessions.some((s) => s.Owner) && "Owner", "Node", "TTL", "Lock delay", "On expiry", mayEnd.includes(true) && ["Action", "figure"]],
        sessions.map((s, i) => [
          s.Name || "–", h("code", s.ID), h("bdi.name", s.Owner || "–"), s.Node, s.TTL || "none", span(s.LockDelay / 1e6), s.Behavior === "delete" ? "deletes its keys" : "releases its locks",
          mayEnd[i] && button("Destroy…", () => end(s), { kind: "danger", "aria-label": `Destroy ${called(s.ID)}` }),
        ])),
      all.length > limit && h("div", button("More sessions", more)));
  });
}
