// Saving a value. The user reviews a diff first, and a save never overwrites a change that the user has not seen.

import { fromBase64, get, getKey, path, write } from "../kit/api.js";
import { dialog, reasonField } from "../kit/dialog.js";
import { difference } from "../kit/diff.js";
import { h } from "../kit/dom.js";
import { author, moment } from "../kit/format.js";
import { notice, toast } from "../kit/parts.js";
import { fit, typeOf } from "../kit/types.js";
import { readValue } from "../kit/value.js";

const lockWarning = (record) => record?.Session && notice("warn", "This key is locked by a session.", "Saving changes the value while the session still holds the lock.");

const misfit = (value) => Object.assign(new Error(`The key has the type ${value.misfit}, which this value does not fit`),
  { hint: "Correct the value. To change the type, set the flags to 0 for a string, or first save null.", outcome: "Nothing was written." });

function typeWarning(base, flags, bytes) {
  const [before, after] = [base && typeOf(base.Flags, fromBase64(base.Value)), typeOf(flags, bytes) ?? "string"];
  return before && before !== after && notice("warn", `The type changes from ${before} to ${after}.`);
}

/**
 * save writes bytes to key with a check-and-set against base, which is the record that the user has seen, or null for
 * a new key. It keeps the flags and the type unless flags is given. It also keeps the TTL, so ttl applies only to a new key.
 * It returns {done} if editing is finished, {theirs} if the user wants to continue editing with that record as the new
 * base, and undefined if the user cancels.
 */
export async function save({ key, base, bytes, flags, ttl, warning, reason }) {
  const typed = (record) => (flags === undefined && record ? fit(record, fromBase64(record.Value), bytes) : { bytes, flags });
  const first = typed(base);
  if (first.misfit) return void toast(notice("bad", `${misfit(first).message}.`, misfit(first).hint));
  const over = (seen) => async (form) => {
    reason = form.reason ?? reason;
    const value = typed(seen ?? base);
    if (value.misfit) throw misfit(value);
    const query = { cas: seen?.ModifyIndex ?? 0, flags: value.flags, ttl: (seen ?? base ?? { TTL: ttl }).TTL };
    const reply = await write(path("kv", key), { query, body: value.bytes, reason, signal: form.signal });
    if (!await reply.json()) return { conflict: await newest(key, form.signal) };
    toast(`Saved ${key}`);
    return { done: true };
  };
  let outcome = await dialog({
    title: `${base ? "Save" : "Create"} ${key}`,
    wide: true,
    writes: true,
    content: [
      warning,
      lockWarning(base),
      typeWarning(base, first.flags, first.bytes),
      !base && ttl && h("p", `The key will expire after ${ttl}.`),
      base?.TTL && h("p", `Saving restarts the key's time to live of ${base.TTL}.`),
      flags && flags !== (base?.Flags ?? "0") && h("p", `The flags will be set to ${flags}.`),
      h("div.card.scrolls", difference(fromBase64(base?.Value), first.bytes)),
      reasonField(reason),
    ],
    choices: [{ label: warning ? "Save anyway" : "Save", kind: warning ? "danger" : "primary", risky: () => base?.Session, run: over(base) }],
  });
  while (outcome?.conflict) outcome = await choose(key, base, bytes, outcome.conflict, over(outcome.conflict.theirs));
  return outcome;
}

async function newest(key, signal) {
  const theirs = await getKey(key, { stale: false, consistent: true }, signal);
  const changes = await get(path("history", key), { limit: 1, to: theirs?.ModifyIndex }, signal).catch(() => null); // only needed to show the author
  return { theirs, change: changes?.[0] };
}

function choose(key, base, mine, { theirs, change }, overwrite) {
  const before = fromBase64(base?.Value);
  const original = base && readValue(base);
  const column = (title, content) => h("section.card.scrolls", h("h3.strip", title), content);
  return dialog({
    title: `${key} changed while you were editing`,
    wide: true,
    writes: true,
    content: [
      notice("warn", "Your change was not saved.", `${author(change?.Author) || "Another client"} ${theirs ? "wrote" : "deleted"} the key on `,
        moment(change?.Time, "an unknown date"), change?.Author?.Reason ? `: ${change.Author.Reason}` : "."),
      lockWarning(theirs),
      base?.Session && !theirs && notice("warn", "The key may have ended with its session.", "Saving it again makes it permanent."),
      h("div.versions",
        column("Original", original ? original.show(original.likely) : h("p.empty", "The key did not exist.")),
        column(["Theirs", theirs && theirs.Flags !== (base?.Flags ?? "0") && `, with flags ${theirs.Flags}`],
          theirs ? difference(before, fromBase64(theirs.Value)) : h("p.empty", "Deleted.")),
        column("Yours", difference(before, mine))),
    ],
    choices: [
      { label: "Merge manually", run: () => ({ theirs }) },
      { label: "Keep theirs", kind: "", run: () => ({ done: true }) },
      { label: "Overwrite with mine", kind: "danger", run: overwrite },
    ],
  });
}
