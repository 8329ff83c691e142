// Undoing a delete, and rolling a folder back to an earlier revision.

import { Refusal, fromBase64, get, getKey, path, records, request, write } from "../kit/api.js";
import { dialog, reasonField } from "../kit/dialog.js";
import { h, pause } from "../kit/dom.js";
import { foresee, review } from "../kit/effects.js";
import { author, name, number, plural } from "../kit/format.js";
import { badge, button, empty, failure, field, input, notice, table, toast } from "../kit/parts.js";
import { go, link } from "../kit/route.js";
import { pulse, state } from "../kit/state.js";
import { glimpse } from "../kit/value.js";

const stepsShown = 200;
const tellEvery = 1000; // keys between progress updates
const tries = 5;
const byOthers = "changed by others";
const effects = { create: ["restore", "good"], revert: ["change back", "info"], delete: ["delete", "bad"] };

/**
 * undo calls /v1/undo. It returns the first steps, the number of keys for each action, and the number of keys skipped
 * because of conflicts.
 */
async function undo(prefix, options, progress) {
  const found = { steps: [], keys: 0, create: 0, revert: 0, delete: 0, left: 0, ofOthers: 0 };
  for await (const line of records(await request(path("undo", prefix), options))) {
    if (line.Errors?.length) throw new Refusal(line.Errors[0].status, line.Errors[0]);
    if (line.Summary) return { ...found, alreadyDone: line.Summary.Skipped ?? 0 };
    if (!line.Key) continue;
    if (found.steps.length < stepsShown) found.steps.push(line);
    found[line.Action]++;
    if (line.Conflict) found.left++;
    if (line.Conflict === byOthers) found.ofOthers++;
    if (++found.keys % tellEvery === 0) progress(`${plural(found.keys, "key")}…`);
  }
  throw new Error("The response was interrupted. Try again to process the remaining keys.");
}

/**
 * carryOut applies an undo and retries across leader changes. A retry with the same index makes only the remaining
 * changes, so the keys that it finds done are added to the total.
 */
async function carryOut(prefix, options, progress) {
  for (let tried = 1; ; tried++) {
    try {
      const done = await undo(prefix, { ...options, method: "PUT", query: { ...options.query, allow: review(options.signal) } }, progress);
      return tried > 1 ? { ...done, keys: done.keys + done.alreadyDone } : done;
    } catch (error) {
      if (tried === tries || ![500, 503].includes(error.status)) throw error;
      progress("(waiting for the cluster)…");
      await pause(1000, options.signal);
    }
  }
}

/** wasEphemeral reports whether a key was to end with its session. Only an export says so, and it starts with that key. */
async function wasEphemeral(key, rev) {
  const reply = await request(path("bulk", key), { query: { rev, partial: true }, headers: { Accept: "application/x-ndjson, application/json" } });
  for await (const first of records(reply)) return Boolean(first.ephemeral);
  return false;
}

/**
 * undeleteKey restores one deleted key. It cannot use /v1/undo, which would treat the name as a prefix and affect
 * other keys.
 */
async function undeleteKey(key, revision, reason) {
  const was = await getKey(key, { rev: revision - 1 });
  if (was?.Session && await wasEphemeral(key, revision - 1)) return { keys: 1, left: 1 };
  const reply = was && await write(path("kv", key), { query: { cas: 0, flags: was.Flags, ttl: was.TTL }, body: fromBase64(was.Value), reason });
  return { keys: 1, left: await reply?.json() ? 0 : 1 };
}

function report({ keys, left }) {
  const done = `Restored ${plural(keys - left, "key")}`;
  toast(left ? notice("warn", `${done}.`, `Skipped keys that are locked or were changed by others: ${plural(left, "key")}.`) : done);
}

/** undeleteFolder restores a deleted folder. It asks first only if that has effects. */
function undeleteFolder(prefix, revision, reason, progress) {
  const run = ({ signal, say }) => carryOut(prefix, { query: { change: revision, index: revision }, reason, signal }, say);
  return run({ say: progress }).catch(async (error) => {
    if (!error.plan) throw error;
    const done = await dialog({ title: `Restore ${prefix || "all keys"}?`, writes: true, plan: error.plan, choices: [{ label: "Restore", run }] });
    return done ?? Promise.reject(new Error("The undo was canceled"));
  });
}

/** undoDelete restores the entries that a revision deleted, except for keys that have been written since. */
export async function undoDelete(entries, revision) {
  const reason = `undo of revision ${revision}`;
  const progress = h("span", { "aria-live": "off" }, "…");
  const total = { keys: 0, left: 0 };
  toast(["Restoring ", progress]);
  for (const [i, { Key, Folder }] of entries.entries()) {
    try {
      const { keys, left } = Folder
        ? await undeleteFolder(Key, revision, reason, (text) => progress.replaceChildren(text))
        : await undeleteKey(Key, revision, reason);
      total.keys += keys;
      total.left += left;
    } catch (error) {
      return toast(failure(error), button("Undo", () => undoDelete(entries.slice(i), revision)));
    }
  }
  report(total);
  pulse();
}

export async function chooseMoment(prefix) {
  const now = new Date();
  const local = new Date(now - now.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
  async function run({ time, rev, signal }) {
    if (rev) return { rev };
    const at = new Date(time).toISOString();
    return { rev: (await get("revision", { at }, signal)).Revision, at };
  }
  const query = await dialog({
    title: `View ${prefix || "all keys"} at a point in time`,
    content: state.edge ? [
      field("Revision", input({ type: "number", name: "rev", min: 1, required: true })),
      h("p.muted", "An edge cannot look up a date and time. The Changes view shows the time and revision of each change."),
    ] : [
      field("Date and time (your time zone)", input({ type: "datetime-local", name: "time", step: 1, value: local, required: true })),
      field("Or a revision", input({ type: "number", name: "rev", min: 1 })),
    ],
    choices: [{ label: "Show", run }],
  });
  if (query) go(link("keys", prefix, query));
}

const stepTable = (steps) => table("Differences", [["Key", "named"], ["Action", "tight"], ["Current value", "clipped.half"], ["Earlier value", "clipped.half"], ["Last changed by", "aside"]],
  steps.map((s) => [
    h("a.item", { href: link("history", s.Key) }, name(s.Key)),
    [s.Conflict && s.Conflict !== byOthers ? badge("skip") : badge(...effects[s.Action]), " ", s.Conflict && badge(s.Conflict, "warn")],
    s.Now && glimpse(s.Now.Value), s.Then && glimpse(s.Then.Value), author(s.Author),
  ]));

/**
 * goBack shows the changes to a folder since a revision and offers to undo them. Changes made while the dialog is open
 * are not undone.
 */
export async function goBack(prefix, rev, writable, viewEnds) {
  await pulse();
  const query = { rev, index: state.revision };
  const plan = await undo(prefix, { query, signal: viewEnds }, (text) => toast(`Compared ${text}`));
  const offered = writable && plan.keys > 0;
  const run = ({ force, reason, signal, say }) => carryOut(prefix, { query: { ...query, force }, reason, signal }, say);
  const done = await dialog({
    title: `Changes to ${prefix || "all keys"} since revision ${number(rev)}`,
    wide: true,
    writes: offered,
    plan: offered ? await foresee("PUT", path("undo", prefix), { query }) : null,
    content: plan.keys === 0 ? empty("No differences") : [
      h("p", `Keys since that revision: ${number(plan.create)} deleted, ${number(plan.revert)} changed, ${number(plan.delete)} created.`, plan.keys > stepsShown && ` The first ${stepsShown} are shown.`),
      stepTable(plan.steps),
      offered && plan.ofOthers > 0 && h("label", h("input", { type: "checkbox", name: "force", value: "true" }), " ",
        h("span", "Also undo changes made by others"), ` (${plural(plan.ofOthers, "key")}, otherwise skipped)`),
      offered && reasonField(`restore revision ${rev}`),
    ],
    choices: offered ? [{ label: "Restore", kind: "danger", run }] : [],
    cancel: offered ? "Cancel" : "Close",
  });
  if (!done) return;
  report(done);
  go(link("keys", prefix));
}
