// Creating, editing and deleting the records that administrators manage, without losing anyone's changes.

import { request, uncertain } from "../kit/api.js";
import { dialog } from "../kit/dialog.js";
import { fill, h } from "../kit/dom.js";
import { foresee, review } from "../kit/effects.js";
import { readAll } from "../kit/fields.js";
import { table, toast } from "../kit/parts.js";
import { emit } from "../kit/state.js";

/** The properties that change without anyone editing them. */
const volatile = ["Hash", "ModifyIndex", "LastUsed", "LastAddress", "SecretID", "Updated", "Override", "Keys", "Bytes"];

const same = (a, b) => JSON.stringify(a) === JSON.stringify(b);

const differences = (a, b) => Object.keys({ ...a, ...b }).filter((property) => !volatile.includes(property) && !same(a[property], b[property]));

const unwritten = (error) => Object.assign(error, { outcome: "Nothing was written." });

const conflict = (message, hint) => unwritten(Object.assign(new Error(message), { hint }));

/**
 * send makes an administrative change and returns the response. It never retries, because these requests have no
 * idempotency key. json is a request body to encode, and signal is that of the dialog which shows the effects.
 */
export async function send(method, target, { json, query, ...options } = {}) {
  try {
    const reply = await request(target, { method, body: JSON.stringify(json), query: { ...query, allow: review(options.signal) }, ...options });
    emit("administered");
    return reply;
  } catch (error) {
    const unknown = error.code ? uncertain.includes(error.code) : !error.status || error.status >= 500;
    throw unknown ? Object.assign(error, { outcome: "The change may have been applied. Check before you try again." }) : unwritten(error);
  }
}

/** latestOf calls load, and returns null if the record does not exist. */
const latestOf = (load, ...args) => load(...args).catch((error) => (error.reason === "no_such_record" ? null : Promise.reject(unwritten(error))));

function describe(value) {
  if (Array.isArray(value)) return value.map((entry) => entry.Name ?? describe(entry)).join(", ");
  return typeof value === "object" ? JSON.stringify(value) : String(value ?? "none");
}

/**
 * editRecord shows a form for a record, and resolves to the result of save once the record is saved.
 *
 * Only the fields that the user has changed are applied to the record, so all other properties stay as they are, even
 * those that the form does not know. load(record, signal) reads the latest version first. If another administrator has
 * changed it, the form shows that change and writes nothing until the user saves again. It never saves a field that both
 * have changed. For a new record, load only checks that its name is unused, and may be omitted.
 *
 * save(record, signal, check) writes the record with a check-and-set. If the record has no ModifyIndex, save must call
 * check after it has obtained an index, which repeats the comparison.
 */
export function editRecord({ noun, record, isNew, fields, content, load, save, ...options }) {
  const initial = fields.map((f) => f.read());
  const theirs = h("div");
  let base = record;

  async function checkLatest(changes, signal) {
    const latest = load && await latestOf(load, { ...base, ...changes }, signal);
    if (isNew && latest) throw conflict(`This ${noun} already exists`, "Cancel, and edit the existing one.");
    if (isNew) return;
    if (!latest) throw conflict(`This ${noun} no longer exists`);
    // The fields still show the original record, so an edited list would bring back an entry that was removed since.
    const changed = differences(record, latest);
    const clashes = changed.filter((property) => property in changes && !same(changes[property], latest[property]));
    const reviewed = differences(base, latest).length === 0;
    base = latest;
    if (reviewed && clashes.length === 0) return;
    fill(theirs, table("Their changes", ["Changed meanwhile", "New value", "Outcome"], changed.map((property) =>
      [h("strong", property), h("code.whole", describe(latest[property])), clashes.includes(property) ? "yours would undo it" : "it is kept"])));
    requestAnimationFrame(() => theirs.scrollIntoView({ block: "nearest" }));
    throw conflict(`Someone else changed this ${noun} while you were editing`,
      clashes.length > 0 ? "Cancel, and edit their version." : "Review their changes above, then save again or cancel.");
  }

  async function run({ signal }) {
    const changes = readAll(fields.filter((f, i) => !same(f.read(), initial[i])));
    const check = () => checkLatest(changes, signal);
    await check();
    return save({ ...base, ...changes }, signal, check).catch(async (error) => {
      if (error.code === "changed") await check();
      throw error;
    });
  }

  return dialog({
    writes: true, ...options,
    content: [content ?? fields.map((f) => f.node), theirs],
    choices: [{ label: isNew ? "Create" : "Save", run }],
  });
}

/** deleteRecord asks for confirmation and deletes a record, unless it has changed since the user saw it. remove(signal, check) replaces the request. */
export async function deleteRecord({ noun, record, target, load, remove, label = "Delete", done = `Deleted the ${noun}`, ...options }) {
  async function check(signal) {
    const latest = await latestOf(load, record, signal);
    if (!latest) throw conflict(`This ${noun} no longer exists`);
    // A list may leave out some properties, so the index decides if there is one.
    if (record.ModifyIndex ? record.ModifyIndex !== latest.ModifyIndex : differences(record, latest).length > 0) {
      emit("administered");
      throw conflict(`Someone else has just changed this ${noun}`, "Cancel, and review it first.");
    }
    return latest.ModifyIndex;
  }
  async function run({ signal }) {
    const cas = await check(signal);
    await (remove ? remove(signal, () => check(signal)) : send("DELETE", target, { query: { cas }, signal }));
    toast(done);
  }
  return dialog({ writes: true, plan: target && await foresee("DELETE", target), ...options, choices: [{ label, kind: "danger", run }] });
}
