// Saving a snapshot file, and restoring the cluster from one.

import { Refusal, indexOf, records, request } from "../kit/api.js";
import { dialog, typed } from "../kit/dialog.js";
import { download, h } from "../kit/dom.js";
import { foresee } from "../kit/effects.js";
import { name, number, plural, size } from "../kit/format.js";
import { badge, facts, field, notice, table, toast } from "../kit/parts.js";
import { state } from "../kit/state.js";
import { send } from "./records.js";

const stepsShown = 100;
const effects = { create: ["restore", "good"], revert: ["change back", "info"], delete: ["delete", "bad"] };

/** verify checks a file's gzip checksum and length, because a proxy can make an interrupted response look complete. */
async function verify(blob) {
  await blob.stream().pipeThrough(new DecompressionStream("gzip")).pipeTo(new WritableStream());
  return blob;
}

/** receive returns the snapshot file in a response. It throws if the file is truncated or corrupt. */
function receive(reply, say) {
  let bytes = 0;
  const counter = new TransformStream({
    transform(chunk, output) {
      say(`Received ${size((bytes += chunk.length))}…`);
      output.enqueue(chunk);
    },
  });
  return new Response(reply.body.pipeThrough(counter)).blob().then(verify).catch(() => {
    throw Object.assign(new Error("The snapshot did not arrive completely, so no file was saved"), { hint: "Try again, or use holdfast snapshot save." });
  });
}

export function saveSnapshot() {
  async function run({ stale, signal, say }) {
    const reply = await request("snapshot", { query: { stale: Boolean(stale) }, signal });
    const [file, blob] = [`holdfast-${indexOf(reply)}.snap`, await receive(reply, say)];
    download(file, blob);
    toast(`Downloaded ${file} (${size(blob.size)})`);
  }
  return dialog({
    title: "Save a snapshot",
    content: [
      notice("warn", "The file is not encrypted.", "It contains every key and value, so store it as carefully as a management token."),
      h("label", h("input", { type: "checkbox", name: "stale", checked: state.cutOff }), ` Use the replica of ${state.node}, however stale it is. This works without a leader.`),
    ],
    choices: [{ label: "Download", run }],
  });
}

/** compare has the node verify a snapshot file, and returns how the file's keys differ from the cluster's. */
async function compare({ file, signal, say }) {
  say("Verifying the file…");
  const steps = [];
  for await (const line of records(await request("restore/", { method: "POST", query: { force: true, max_steps: stepsShown }, body: file, signal }))) {
    if (line.Errors?.length) throw new Refusal(line.Errors[0].status, line.Errors[0]);
    if (line.Summary) return { file, steps, plan: await foresee("PUT", "snapshot", { body: file, signal }), ...line.Summary };
    if (line.Key && steps.length < stepsShown) steps.push(line);
    if (line.Progress) say(`Found ${plural(line.Progress.Keys, "difference")}…`);
  }
  throw new Error("The response was interrupted.");
}

export async function restoreSnapshot() {
  const compared = await dialog({
    title: "Restore a snapshot",
    writes: true,
    content: [
      field("Snapshot file", h("input", { type: "file", name: "file", required: true })),
      h("p.muted", "Nothing changes yet. The node verifies the file and compares its keys with the current ones."),
    ],
    choices: [{ label: "Show the changes", run: compare }],
  });
  if (!compared) return;
  const { file, steps, plan, Created, Reverted, Deleted } = compared;
  async function run({ signal }) {
    const reply = await send("PUT", "snapshot", { body: file, signal });
    toast(notice("good", `Restored ${file.name}.`, `The cluster is now at revision ${number(indexOf(reply))}.`));
  }
  await dialog({
    title: `Replace the contents of the cluster with ${file.name}?`,
    writes: true,
    wide: true,
    plan,
    content: [
      facts({ "Keys restored": number(Created), "Keys changed back": number(Reverted), "Keys deleted": number(Deleted) }),
      steps.length > 0 && h("div.preview", table("Changes", ["Key", ["Change", "tight"]], steps.map((step) => [name(step.Key), badge(...effects[step.Action])]))),
      Created + Reverted + Deleted > steps.length && h("p.muted", `The first ${steps.length} changes are shown.`),
      notice("bad", "All history is discarded, and so are writes made since this comparison.", "The restore can be undone only from a backup, a journal or another snapshot."),
      notice("warn", "Tokens, policies, roles and settings are replaced too, so revoked access can come back.", state.guarded && "If your token is not in the file, you will need one that is. ",
        "To list those changes, run ", h("code", "holdfast snapshot restore --dry-run"), "."),
      typed("replace everything"),
    ],
    choices: [{ label: "Restore", kind: "danger", run }],
  });
}
