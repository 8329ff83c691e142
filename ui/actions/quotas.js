// Creating, editing and deleting quotas.

import { consistent } from "../kit/admin.js";
import { get, path } from "../kit/api.js";
import { h } from "../kit/dom.js";
import { limitField, sideBySide, sizeField, textField } from "../kit/fields.js";
import { name, plural, size } from "../kit/format.js";
import { toast } from "../kit/parts.js";
import { deleteRecord, editRecord, send } from "./records.js";

const noun = "quota";

const load = async ({ Prefix }, signal) => (await get("quotas", consistent, signal)).find((quota) => quota.Prefix === Prefix && !quota.From);

/** change writes a quota with a check-and-set. */
const change = (method, prefix, cas, options) => send(method, path("quotas", prefix), { ...options, query: { cas } });

/** editQuota edits a quota, or creates one if none is given. A new one starts with the values of `like`. */
export function editQuota(existing, like) {
  const [quota, isNew] = [existing ?? { Prefix: like?.Prefix ?? "", MaxKeys: like?.MaxKeys ?? 0, MaxBytes: like?.MaxBytes ?? 0, MaxBytesPerHour: like?.MaxBytesPerHour }, !existing];
  const prefix = textField(quota, "Prefix", "Prefix", { placeholder: "all keys", autofocus: isNew, disabled: !isNew, hint: "The quota covers all keys that begin with it, such as team-a/. With shops/{site}/, each site gets these limits." });
  const keys = limitField(quota, "MaxKeys", "Maximum number of keys");
  const bytes = sizeField(quota, "MaxBytes", "Maximum size", { hint: "For example, 100 MiB." });
  const hourly = sizeField(quota, "MaxBytesPerHour", "Maximum writes per hour", { hint: "The total size of the keys and values written within an hour, such as 1 GiB." });
  return editRecord({
    noun, title: isNew ? "New quota" : "Edit the quota", record: quota, isNew, load,
    fields: [prefix, keys, bytes, hourly],
    content: [
      prefix.node, sideBySide(keys, bytes), hourly.node,
      h("p.muted", !isNew && !quota.PerSite && `The prefix now has ${plural(quota.Keys, "key")} and ${size(quota.Bytes)}. `, "A limit below the usage deletes nothing, but writes that add to the usage are rejected."),
    ],
    async save({ Prefix, MaxKeys, MaxBytes, MaxBytesPerHour, ModifyIndex }, signal) {
      await change("PUT", Prefix, isNew ? 0 : ModifyIndex, { json: { MaxKeys, MaxBytes, MaxBytesPerHour }, signal });
      toast("Saved the quota");
    },
  });
}

export const deleteQuota = (quota) => deleteRecord({
  noun, title: "Delete this quota?", record: quota, load,
  remove: (signal) => change("DELETE", quota.Prefix, quota.ModifyIndex, { signal }),
  content: h("p", quota.Prefix ? ["The keys under ", h("code", name(quota.Prefix))] : "All keys", " are kept, and this quota no longer limits them."),
});
