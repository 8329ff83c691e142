// Copying, moving and renaming keys. Existing keys are never overwritten, and a move deletes the old key only if the
// new one was written.

import { body, checkName, fromBase64, getKey, path, read, transact, write } from "../kit/api.js";
import { dialog, reasonField } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { lastPart, name, plural } from "../kit/format.js";
import { field, input, notice, toast } from "../kit/parts.js";

// A transaction is limited to 128 operations and 512 KiB, and moving a key takes two operations.
const keysAtOnce = 64;
const bytesAtOnce = 500_000;

const asFolder = (text) => text.replace(/[^/]$/, "$&/");

/** pagesOf yields the records of a key or folder in pages, all read at the same revision. */
async function* pagesOf({ Key, Folder }, signal) {
  const query = { stale: false, consistent: true };
  if (!Folder) yield [await getKey(Key, query, signal)].filter(Boolean);
  for (let more = Folder; more;) {
    const reply = await read(path("kv", Key), { ...query, recurse: true, limit: keysAtOnce }, signal);
    const records = await body(reply) ?? [];
    query.rev ??= reply.headers.get("X-Holdfast-Applied");
    query.after = records.at(-1)?.Key;
    more = reply.headers.has("X-Holdfast-More");
    yield records;
  }
}

/** carry copies or moves each record to the key in its "to" field, and returns the records that it had to skip. */
async function carry(records, move, options) {
  if (records.length === 0) return [];
  const steps = records.map(({ Key, to, Value, Flags, ModifyIndex }) =>
    [{ Verb: "cas", Key: to, Value, Flags, Index: 0 }, ...(move ? [{ Verb: "delete-cas", Key, Index: ModifyIndex }] : [])]);
  if (new Blob([JSON.stringify(steps)]).size > bytesAtOnce) {
    if (records.length === 1) return await carryLarge(records[0], move, options) ? [] : records;
    const half = records.length >> 1;
    return [...await carry(records.slice(0, half), move, options), ...await carry(records.slice(half), move, options)];
  }
  const { errors } = await transact(steps.flat(), options);
  if (errors.length === 0) return [];
  const left = new Set(errors.map((error) => records[Math.floor(error.OpIndex / steps[0].length)]));
  return [...left, ...await carry(records.filter((record) => !left.has(record)), move, options)];
}

/** carryLarge copies or moves a value that is too large for a transaction, using separate requests. */
async function carryLarge({ Key, to, Value, Flags, ModifyIndex }, move, options) {
  const happened = async (key, request) => (await write(path("kv", key), { ...options, ...request })).json();
  return await happened(to, { query: { cas: 0, flags: Flags }, body: fromBase64(Value) })
    && (!move || happened(Key, { method: "DELETE", query: { cas: ModifyIndex } }));
}

function targetOf(entry, to, several) {
  const into = several || (!entry.Folder && /(^|\/)$/.test(to));
  const named = entry.Folder ? asFolder(to) : to;
  const target = checkName(into ? asFolder(to) + lastPart(entry.Key) : named);
  if (entry.Folder ? target.startsWith(entry.Key) : target === entry.Key) throw new Error(`Choose another name: ${entry.Key} cannot be copied or moved into itself.`);
  return target;
}

/**
 * copy asks for a destination and copies or moves the entries there. If no key was skipped, it returns the new name of
 * the first entry.
 */
export function copy(entries, { move = false, folder = "" } = {}) {
  const several = entries.length > 1;
  const [verb, did] = move ? ["Move", "Moved"] : ["Copy", "Copied"];

  async function run({ to, reason, signal, say }) {
    const targets = entries.map((entry) => targetOf(entry, to, several));
    const inside = several && entries.find((entry) => entry.Folder && asFolder(to).startsWith(entry.Key));
    if (inside) throw new Error(`Choose a folder outside of ${inside.Key}`);
    let [done, left, example] = [0, 0, undefined];
    try {
      for (const [i, entry] of entries.entries()) {
        for await (const page of pagesOf(entry, signal)) {
          const records = page.map((record) => ({ ...record, to: targets[i] + record.Key.slice(entry.Key.length) }));
          const stays = (record) => !record.to || (move && record.Session);
          const stayed = [...records.filter(stays), ...await carry(records.filter((record) => !stays(record)), move, { reason, signal })];
          done += records.length - stayed.length;
          left += stayed.length;
          example ??= stayed[0]?.Key;
          say(`${did} ${plural(done, "key")}…`);
        }
      }
    } catch (error) {
      throw Object.assign(error, done && { outcome: `${did} ${plural(done, "key")} before the error. Try again for the remaining keys.` });
    }
    const summary = `${did} ${plural(done, "key")}`;
    toast(left ? notice("warn", `${summary}, and skipped ${plural(left, "key")}`, "such as ", name(example), ": the destination already exists, or the key is locked or has just changed.") : summary);
    return left ? undefined : targets[0];
  }

  return dialog({
    title: `${verb} ${several ? plural(entries.length, "entry", "entries") : entries[0].Key}`,
    writes: true,
    content: [
      field(several ? "Destination folder" : "New name (full path)", input({ name: "to", value: several ? folder : entries[0].Key, autofocus: true })),
      h("p.muted", "Existing keys are never overwritten. The history stays with the old name. ",
        (several || entries[0].Folder) && `Keys are written in batches of up to ${keysAtOnce}, so keep this tab open.`),
      reasonField(),
    ],
    choices: [{ label: verb, run }],
  });
}
