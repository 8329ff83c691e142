// Deleting keys and folders. A delete is a single revision, so it can be undone in one step.

import { count, transact } from "../kit/api.js";
import { dialog, reasonField, typed } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { foresee, review } from "../kit/effects.js";
import { name, plural, size } from "../kit/format.js";
import { button, icon, notice, toast } from "../kit/parts.js";
import { state } from "../kit/state.js";
import { undoDelete } from "./undo.js";

const manyKeys = 1000; // at this count, the user must type a confirmation

const measure = (entries, query, signal) => Promise.all(entries.map((e) => (e.Folder ? count(e.Key, query, signal) : { Keys: 1, Bytes: e.Bytes })));

/**
 * remove deletes entries of a listing after confirmation, and reports whether it did. If a folder has gained keys
 * since the user saw the count, remove asks again with the new amounts in grown. It does so only once, because a busy
 * folder could otherwise never be deleted.
 */
export async function remove(entries, grown) {
  const amounts = grown ?? await measure(entries);
  const operations = entries.map(({ Key, Folder, ModifyIndex }) => (Folder ? { Verb: "delete-tree", Key } : { Verb: "delete-cas", Key, Index: ModifyIndex }));
  const total = (what, all = amounts) => all.reduce((sum, amount) => sum + amount[what], 0);
  const keys = plural(total("Keys"), "key");
  const undoable = !state.edge || entries.every((e) => !e.Folder); // An edge does not serve /v1/undo.
  const { now, revision } = await dialog({
    title: `Delete ${keys} (${size(total("Bytes"))})?`,
    writes: true,
    plan: await foresee("PUT", "txn", { json: operations.map((KV) => ({ KV })) }),
    content: [
      grown && notice("warn", "Nothing was deleted: keys were added while this dialog was open.", "If you continue, any further new keys are deleted too."),
      h("ul.card.scrolls.entries", entries.map((e, i) =>
        h("li", icon(e.Folder ? "folder" : "key"), name(e.Key), h("span.muted.far", e.Folder ? plural(amounts[i].Keys, "key") : size(e.Bytes))))),
      h("p.muted", `You can undo this${undoable ? "" : " at a voter or a learner,"} for as long as the history is kept.`),
      total("Keys") >= manyKeys && typed("delete"),
      reasonField(),
    ],
    choices: [{
      label: `Delete ${keys}`,
      kind: "danger",
      async run({ reason, signal }) {
        const now = await measure(entries, { stale: false, consistent: true }, signal);
        if (total("Keys", now) === 0) throw new Error("Nothing is left to delete.");
        if (!grown && now.some((amount, i) => amount.Keys > amounts[i].Keys)) return { now };
        const done = await transact(operations, { query: { allow: review(signal) }, reason, signal });
        if (done.errors.length) throw new Error(`Nothing was deleted: ${entries[done.errors[0].OpIndex].Key} has changed since you selected it. Review the key and try again.`);
        return { now, revision: done.revision };
      },
    }],
  }) ?? {};
  if (now && !revision) return remove(entries, now);
  if (revision) toast(`Deleted ${plural(total("Keys", now), "key")}`, undoable && button("Undo", () => undoDelete(entries, revision)));
  return Boolean(revision);
}
