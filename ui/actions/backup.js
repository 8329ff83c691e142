// Configuring and stopping the continuous backup.

import { consistent } from "../kit/admin.js";
import { get } from "../kit/api.js";
import { dialog, typed } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { folded, linesField, sideBySide, textField } from "../kit/fields.js";
import { notice, toast } from "../kit/parts.js";
import { deleteRecord, editRecord, send } from "./records.js";

const noun = "backup configuration";

async function load(_, signal) {
  const { Settings, ModifyIndex } = await get("backup", consistent, signal);
  return Settings && { ...Settings, ModifyIndex };
}

/** editBackup edits the settings of the backup, or sets one up if current is null. */
export function editBackup(current) {
  const [settings, isNew] = [current ?? { Keep: "30d", BaseEvery: "24h", CheckAt: "03:00" }, !current];
  const to = textField(settings, "To", "Location", { required: true, autofocus: isNew, hint: "s3://bucket/prefix, or a directory on the hosts of the nodes." });
  const keep = textField(settings, "Keep", "Retention", { required: true, hint: "How long every point in time stays restorable." });
  const every = textField(settings, "BaseEvery", "Base snapshot interval", { required: true });
  const at = textField(settings, "CheckAt", "Daily trial restore (UTC)", { required: true });
  const recipients = linesField(settings, "Recipients", "Public keys", { hint: "The files are encrypted for these age keys. Enter one per line." });
  const identity = textField(settings, "IdentityFile", "Identity file", { hint: "A file on the hosts of the nodes that holds one of the secret keys." });
  return editRecord({
    noun, title: isNew ? "Set up the backup" : "Edit the backup", record: settings, isNew, load, wide: true,
    fields: [to, keep, every, at, recipients, identity],
    content: [to.node, sideBySide(keep, every, at), folded("Encryption", settings.Recipients, recipients, identity)],
    async save({ ModifyIndex, ...json }, signal) {
      await send("PUT", "backup", { json: { ...json, Override: false }, query: { cas: isNew ? 0 : ModifyIndex }, signal });
      toast("Saved the backup's settings");
    },
  });
}

export const stopBackup = (settings) => deleteRecord({
  noun, title: "Stop the backup?", record: settings, target: "backup", load, label: "Stop the backup", done: "Stopped the backup",
  content: [notice("bad", "Later changes will not be backed up.", "The files in ", h("code", settings.To), " are kept, and can still be restored."), typed("stop")],
});

export const acknowledgeLosses = () => dialog({
  title: "Acknowledge the lost intervals?",
  writes: true,
  content: h("p", "This clears the alert for all lost intervals. Their revisions still cannot be restored, so find the cause and save a snapshot first."),
  choices: [{ label: "Acknowledge", risky: () => true, run: ({ signal }) => send("DELETE", "backup/losses", { signal }) }],
});
