// Export and import of a folder, in the format of `holdfast kv export`.

import { get, path, read, records, request } from "../kit/api.js";
import { dialog, reasonField } from "../kit/dialog.js";
import { download, fill, h } from "../kit/dom.js";
import { dryRunAll, review } from "../kit/effects.js";
import { inUTF8, readExport } from "../kit/export-file.js";
import { lastPart, leftOut, name, plural } from "../kit/format.js";
import { field, linkButton, notice, select, toast } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { held, holdsAll, pulse, state } from "../kit/state.js";

const asideStart = '{"revision":'; // the first bytes of a set-aside file
const planBatch = 2000; // keys in one dry run

const stemOf = (prefix) => lastPart(prefix).replace("/", "") || "holdfast";

/** marked adds fields to the first record of an export, so that an import can tell that it is partial or protected. */
async function marked(blob, fields) {
  const start = (await blob.slice(0, 16).text()).indexOf("{") + 1;
  return start > 0 ? new Blob([blob.slice(0, start), fields, blob.slice(start)], { type: blob.type }) : blob;
}

export async function exportFolder(prefix, rev) {
  const file = `${stemOf(prefix)}${rev ? `-at-${rev}` : ""}.json`;
  toast(`Preparing ${file}…`);
  const reply = await read(path("bulk", prefix), { ...held(prefix), rev });
  const mode = state.guarded && ((await get("acl/mode").catch(() => null))?.Mode === "allow" ? "allow" : "deny");
  download(file, await marked(await reply.blob(), `${holdsAll(prefix) ? "" : '"partial":true,'}${mode ? `"acl_mode":"${mode}",` : ""}`));
  toast(`Exported ${file}${holdsAll(prefix) ? "" : ", with only the keys that this edge holds"}`);
}

/** planImport returns the effects of importing file under a prefix. */
async function planImport(file, under, signal) {
  const { keys, source, error } = await readExport(file).catch((error) => ({ error }));
  if (error) return { Effects: [], Unchecked: error.message };
  if (!source.Prefix || !keys.every(({ Key }) => Key.startsWith(source.Prefix))) source.Prefix = "";
  const batches = [];
  for (let i = 0; i < keys.length; i += planBatch) {
    batches.push({ Prefix: under + source.Prefix, Source: source, Keys: keys.slice(i, i + planBatch).map((key) => ({ ...key, Key: under + key.Key })) });
  }
  return dryRunAll("POST", "keys", batches, signal);
}

async function upload({ file, under = "", reason, signal, say }) {
  if (await file.slice(0, asideStart.length).text() === asideStart) {
    throw Object.assign(new Error("This is a set-aside file, and importing it would overwrite newer values"), { hint: "Use holdfast backup journal recover." });
  }
  const allow = review(signal, await planImport(file, under, signal));
  await pulse();
  const before = state.revision;
  let last = { Done: 0 };
  const reply = await request(path("bulk", under), { method: "PUT", body: await inUTF8(file), query: { allow }, reason, signal });
  for await (last of records(reply)) {
    say(`Imported ${plural(last.Done, "key")}…`);
  }
  if (last.Errors?.length !== 0) {
    const { message = "The import was interrupted", hint, plan } = last.Errors?.[0] ?? {};
    throw Object.assign(new Error(message), { hint, plan, outcome: `Imported at least ${plural(last.Done, "key")}. You can import the file again.` });
  }
  if (last.Done === 0) throw new Error("Nothing was imported, because the file has no records.");
  toast(`Imported ${plural(last.Done - (last.Ephemeral ?? 0), "key")}${leftOut(last.Ephemeral)}`, linkButton("View before the import", link("keys", under, { rev: before })));
}

export function importFolder(prefix) {
  const example = h("p.muted", { role: "status" });
  const under = select({ name: "under", onchange: choose }, { [prefix]: `Add the prefix ${prefix}`, "": "Keep the names in the file (an export has full paths)" }, prefix);
  let [first, chosen] = ["", false];
  const showExample = () => fill(example, first && ["The first key becomes ", name(under.value + first)]);

  function choose() {
    chosen = true;
    showExample();
  }

  async function look({ target }) {
    const { keys = [] } = await readExport(target.files[0]).catch(() => ({})); // The import reports the error.
    first = keys[0]?.Key;
    if (!chosen) under.value = first && keys.every(({ Key }) => Key.startsWith(prefix)) ? "" : prefix;
    showExample();
  }

  return dialog({
    title: "Import keys",
    writes: true,
    content: [
      field("Export file (JSON or NDJSON)", h("input", { type: "file", name: "file", required: true, autofocus: true, onchange: look })),
      prefix && field("Key names", under),
      example,
      notice("info", "Existing keys with the same names are overwritten.", "The old values stay in the history, and other keys are not changed."),
      reasonField("", false),
    ],
    choices: [{ label: "Import", risky: () => true, run: upload }],
  });
}
