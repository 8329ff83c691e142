// Copying, moving and renaming keys. The node does the work, and overwrites nothing unless the user asks for it.

import { checkName, request } from "../kit/api.js";
import { dialog, reasonField } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { dryRunAll, review } from "../kit/effects.js";
import { lastPart, leftOut, number, plural } from "../kit/format.js";
import { field, input, toast } from "../kit/parts.js";

const asFolder = (text) => text.replace(/[^/]$/, "$&/");

/**
 * steps copies or moves a key or folder, and yields the result of each atomic step. The routes take no idempotency
 * key, because repeating a request resumes it.
 */
async function* steps(route, what, options) {
  let step = {};
  do {
    const body = JSON.stringify({ ...what, After: step.After, Progress: step.Progress });
    step = await (await request(route, { ...options, method: "PUT", body })).json();
    yield step;
  } while (step.After);
  if (step.SourceChanged) {
    const hint = `Compare it with ${what.To || "the top level"} before you overwrite anything.`;
    throw Object.assign(new Error(`The folder ${what.From} changed meanwhile`), { code: "source_changed", hint });
  }
}

function targetOf(entry, to, several) {
  const into = several || (!entry.Folder && /(^|\/)$/.test(to));
  const named = entry.Folder ? asFolder(to) : to;
  const target = checkName(into ? asFolder(to) + lastPart(entry.Key) : named);
  if (entry.Folder ? target.startsWith(entry.Key) : target === entry.Key) throw new Error(`Choose another name: ${entry.Key} cannot be copied or moved into itself.`);
  return target;
}

/** copy asks for a destination and copies or moves the entries there. It returns the new name of the first entry. */
export function copy(entries, { move = false, folder = "" } = {}) {
  const several = entries.length > 1;
  const [route, verb, did] = move ? ["move", "Move", "Moved"] : ["copy", "Copy", "Copied"];
  let finished = 0; // the entries that are done, which another attempt must not repeat
  let done = 0;

  async function run({ to, overwrite, reason, signal, say }) {
    const targets = entries.map((entry) => targetOf(entry, to, several));
    const inside = several && entries.find((entry) => entry.Folder && asFolder(to).startsWith(entry.Key));
    if (inside) throw new Error(`Choose a folder outside of ${inside.Key}`);
    if (!move) [finished, done] = [0, 0]; // The sources still exist, and the destination may have changed.
    const requests = entries.map(({ Key, Folder = false }, i) => ({ From: Key, To: targets[i], Recurse: Folder, InSteps: Folder, Overwrite: Boolean(overwrite) }));
    let ephemeral = 0;
    try {
      const allow = review(signal, await dryRunAll("PUT", route, requests.slice(finished), signal));
      for (; finished < entries.length; finished++) {
        let total = done;
        for await (const step of steps(route, requests[finished], { query: { allow }, reason, signal })) {
          total += step.Total ?? 0;
          ephemeral += step.Ephemeral ?? 0;
          done += step.Keys - (step.Ephemeral ?? 0);
          say(`${did} ${number(done)} of ${plural(Math.max(done, total), "key")}…`);
        }
      }
    } catch (error) {
      if (error.code === "key_exists") error.hint = "Choose another name, or select Overwrite existing keys.";
      const advice = error.code === "source_changed" ? "" : " before the error. Try again for the remaining keys";
      throw Object.assign(error, done && { outcome: `${did} ${plural(done, "key")}${advice}.` });
    }
    toast(`${did} ${plural(done, "key")}${leftOut(ephemeral)}`);
    return targets[0];
  }

  return dialog({
    title: `${verb} ${several ? plural(entries.length, "entry", "entries") : entries[0].Key}`,
    writes: true,
    content: [
      field(several ? "Destination folder" : "New name (full path)", input({ name: "to", value: several ? folder : entries[0].Key, autofocus: true })),
      h("label", h("input", { type: "checkbox", name: "overwrite" }), " Overwrite existing keys"),
      h("p", "The ACL rules and site policies of the new name apply."),
      h("p.muted", "An overwritten key gets the TTL of its source, or none. The history stays with the old name. ",
        (several || entries[0].Folder) && "A folder of up to 12,000 keys and 17 MiB is written in one atomic step. For a larger one, keep this tab open."),
      reasonField(undefined, false),
    ],
    choices: [{ label: verb, risky: ({ overwrite }) => overwrite, run }],
  });
}
