// Export and import of a folder, in the form of `holdfast kv export`.

import { path, read, records, request } from "../kit/api.js";
import { dialog, reasonField } from "../kit/dialog.js";
import { download, h } from "../kit/dom.js";
import { lastPart, plural } from "../kit/format.js";
import { field, linkButton, notice, select, toast } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { pulse, state } from "../kit/state.js";

export async function exportFolder(prefix, rev) {
  const file = `${lastPart(prefix).replace("/", "") || "holdfast"}${rev ? `-at-${rev}` : ""}.json`;
  toast(`Preparing ${file}…`);
  download(file, await (await read(path("bulk", prefix), { rev })).blob());
  toast(`Exported ${file}`);
}

/** inUTF8 converts a file that begins with a mark of UTF-16, as PowerShell writes them. */
async function inUTF8(file) {
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[new Uint8Array(await file.slice(0, 2).arrayBuffer()).join()];
  if (!encoding) return file;
  return new Response(file.stream().pipeThrough(new TextDecoderStream(encoding)).pipeThrough(new TextEncoderStream())).blob();
}

async function upload({ file, under = "", reason, signal, say }) {
  await pulse();
  const before = state.revision;
  let last = { Done: 0 };
  for await (last of records(await request(path("bulk", under), { method: "PUT", body: await inUTF8(file), reason, signal }))) {
    say(`Imported ${plural(last.Done, "key")}…`);
  }
  if (last.Errors?.length !== 0) {
    const { message = "The import broke off", hint } = last.Errors?.[0] ?? {};
    throw Object.assign(new Error(message), { hint, outcome: `Written for certain: ${plural(last.Done, "key")}. The file can be imported again.` });
  }
  toast(`Imported ${plural(last.Done, "key")}`, linkButton("See it as it was before", link("keys", under, { rev: before })));
}

export const importFolder = (prefix) => dialog({
  title: "Import keys",
  writes: true,
  content: [
    field("File of an export, JSON or NDJSON", h("input", { type: "file", name: "file", required: true })),
    prefix && field("Names", select({ name: "under" }, { [prefix]: `Put ${prefix} before each name`, "": "As the file has them (an export has whole names)" }, prefix)),
    notice("info", "Keys of the same names are overwritten.", "Their history keeps what they were, and other keys stay."),
    reasonField("", false),
  ],
  choices: [{ label: "Import", run: upload }],
});
