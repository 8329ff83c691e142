// Configuring and stopping the continuous backup.

import { consistent } from "../kit/admin.js";
import { get, indexOf } from "../kit/api.js";
import { dialog, typed } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { flagField, folded, linesField, sideBySide, textField } from "../kit/fields.js";
import { notice, toast } from "../kit/parts.js";
import { checkedSender, deleteRecord, editRecord, objector, send } from "./records.js";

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
  const override = flagField("Override", "Override: allow a shorter retention, the end of encryption, or taking over a location from another writer");
  const object = objector();
  const sendChecked = checkedSender();
  let shown;
  return editRecord({
    noun, title: isNew ? "Set up the backup" : "Edit the backup", record: settings, isNew, load, wide: true,
    fields: [to, keep, every, at, recipients, identity],
    content: [to.node, sideBySide(keep, every, at), folded("Encryption", settings.Recipients, recipients, identity), override.node],
    async save({ ModifyIndex, ...json }, signal) {
      if (json.Keep !== settings.Keep && /^\d\d?m$/.test(json.Keep)) object(`the retention ${json.Keep} is in minutes, not months`);
      let cas = isNew ? 0 : ModifyIndex;
      const put = (Override) => (Override ? send : sendChecked)("PUT", "backup", { json: { ...json, Override }, query: { cas }, signal });
      const { Override } = override.read();
      // The first attempt has no override, so that the user sees what would be overridden.
      const written = await put(false).catch((error) => {
        if (Override && error.message === shown) return;
        shown = error.message;
        throw Override && error.code === "bad_request" ? Object.assign(error, { hint: "Correct the settings, or save again to override this check." }) : error;
      });
      // An index above that of the first attempt belongs to someone else's change.
      if (Override && written) cas = Math.min(indexOf(written), (await load(json, signal))?.ModifyIndex ?? Infinity);
      if (Override) await put(true);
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
