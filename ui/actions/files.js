// Export and import of a folder, in the format of `holdfast kv export`.

import { get, path, read, records, request } from "../kit/api.js";
import { dialog, reasonField } from "../kit/dialog.js";
import { download, fill, h } from "../kit/dom.js";
import { lastPart, leftOut, name, plural } from "../kit/format.js";
import { field, linkButton, notice, select, toast } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { held, holdsAll, pulse, state } from "../kit/state.js";
import { exposes, overwrites, review } from "./effects.js";
import { objector } from "./records.js";

const asideStart = '{"revision":'; // the first bytes of a set-aside file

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

/** inUTF8 converts a file to UTF-8 if it starts with a UTF-16 byte order mark, as files from PowerShell do. */
async function inUTF8(file) {
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[new Uint8Array(await file.slice(0, 2).arrayBuffer()).join()];
  if (!encoding) return file;
  return new Response(file.stream().pipeThrough(new TextDecoderStream(encoding)).pipeThrough(new TextEncoderStream())).blob();
}

/** hintFor replaces the node's hint about a TTL, which names a header. */
const hintFor = (code, hint) => (code === "key_exists" ? "Correct the ttl of its record, or select Allow adding and removing TTLs." : hint);

/** checksOf returns the checks for an import of file. */
async function checksOf(file, under, signal) {
  const text = await (await inUTF8(file)).text();
  const valuesOf = (property) => text.matchAll(new RegExp(String.raw`"${property}"\s*:\s*("(?:[^"\\]|\\.)*")`, "gi"));
  const first = (property) => JSON.parse(valuesOf(property).next().value?.[1] ?? '""');
  const keys = Array.from(valuesOf("key"), (match) => JSON.parse(match[1]));
  const here = (await read(path("kv", under), { ...held(under), keys: true, limit: 1 }, signal)).headers.get("X-Holdfast-Cluster");
  const [cluster, root, sourceMode] = ["cluster", "root", "acl_mode"].map(first);
  const origin = cluster ? `is from ${cluster === here ? "this" : "another"} cluster${root.length > 1 ? `, under the root prefix ${root}` : ""}` : "does not record its origin";
  return [
    overwrites(keys.map((key) => under + key), signal).then((found) => found && `${found}, and the file ${origin}`),
    exposes("", under, () => keys, signal, sourceMode === "deny" && cluster !== here),
    sourceMode && !state.guarded && "the file is from a cluster with ACLs, but its keys need no token here",
  ];
}

async function upload(object, { file, under = "", changeTTLs, reason, signal, say }) {
  if (await file.slice(0, asideStart.length).text() === asideStart) {
    throw Object.assign(new Error("This is a set-aside file, and importing it would overwrite newer values"), { hint: "Use holdfast backup journal recover." });
  }
  await review(object, await checksOf(file, under, signal).catch((error) => [Promise.reject(error)]), [file.name, under]);
  await pulse();
  const before = state.revision;
  let last = { Done: 0 };
  const headers = changeTTLs ? {} : { "X-Holdfast-Keep-TTLs": "true" };
  const reply = await request(path("bulk", under), { method: "PUT", body: await inUTF8(file), headers, reason, signal })
    .catch((error) => Promise.reject(Object.assign(error, { hint: hintFor(error.code, error.hint) })));
  for await (last of records(reply)) {
    say(`Imported ${plural(last.Done, "key")}…`);
  }
  if (last.Errors?.length !== 0) {
    const { message = "The import was interrupted", error, hint } = last.Errors?.[0] ?? {};
    throw Object.assign(new Error(message), { hint: hintFor(error, hint), outcome: `Imported at least ${plural(last.Done, "key")}. You can import the file again.` });
  }
  if (last.Done === 0) throw new Error("Nothing was imported, because the file has no records.");
  toast(`Imported ${plural(last.Done - (last.Ephemeral ?? 0), "key")}${leftOut(last.Ephemeral)}`, linkButton("View before the import", link("keys", under, { rev: before })));
}

/**
 * firstKey returns the first key in an export file. It returns "" for any other file, and leaves it to the node to
 * report the error.
 */
async function firstKey(file) {
  try {
    const start = await (await inUTF8(file.slice(0, 1 << 16))).text();
    return JSON.parse(start.match(/"key"\s*:\s*("(?:[^"\\]|\\.)*")/i)[1]);
  } catch {
    return "";
  }
}

export async function importFolder(prefix) {
  const acls = await get("acl/mode").catch(() => null);
  const example = h("p.muted", { role: "status" });
  const under = select({ name: "under", onchange: choose }, { [prefix]: `Add the prefix ${prefix}`, "": "Keep the names in the file (an export has full paths)" }, prefix);
  let [first, chosen] = ["", false];
  const showExample = () => fill(example, first && ["The first key becomes ", name(under.value + first)]);

  function choose() {
    chosen = true;
    showExample();
  }

  async function look({ target }) {
    first = await firstKey(target.files[0]);
    // An export of this same folder needs no prefix. An export of a parent folder may start with the same key, but has
    // a different file name.
    if (!chosen) under.value = first.startsWith(prefix) && target.files[0]?.name.startsWith(stemOf(prefix)) ? "" : prefix;
    showExample();
  }

  return dialog({
    title: "Import keys",
    writes: true,
    content: [
      field("Export file (JSON or NDJSON)", h("input", { type: "file", name: "file", required: true, autofocus: true, onchange: look })),
      prefix && field("Key names", under),
      example,
      notice("info", "Existing keys with the same names are overwritten, even if they are locked.", "The old values stay in the history, and other keys are not changed."),
      (!state.guarded || acls?.Mode === "allow") && notice("warn", "This cluster allows reads without a token.", "Keys that needed a token when they were exported may need none here."),
      h("label", h("input", { type: "checkbox", name: "changeTTLs" }), " Allow adding and removing TTLs"),
      reasonField("", false),
    ],
    choices: [{ label: "Import", risky: () => true, run: upload.bind(null, objector()) }],
  });
}
