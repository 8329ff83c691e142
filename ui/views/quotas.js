// The list of quotas with their usage.

import { deleteQuota, editQuota } from "../actions/quotas.js";
import { by, notAtEdge, rowButton, showRecords, usage } from "../kit/admin.js";
import { fill, h } from "../kit/dom.js";
import { name, number, parentOf, size } from "../kit/format.js";
import { icon } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { mayRead, state } from "../kit/state.js";
import { showConditions } from "./conditions.js";

const eachSite = (limit, format) => (limit ? [format(limit), h("span.muted", " per site")] : h("span.muted", "no limit"));

function row(q) {
  if (q.PerSite) return [h("span.item", icon("folder"), name(q.Prefix)), eachSite(q.MaxKeys, number), eachSite(q.MaxBytes, size), eachSite(q.MaxBytesPerHour, size)];
  return [keysOf(q.Prefix), usage(q.Keys, q.MaxKeys, number), usage(q.Bytes, q.MaxBytes, size), q.MaxBytesPerHour ? `up to ${size(q.MaxBytesPerHour)}` : h("span.muted", "no limit")];
}

function actions(q, writable) {
  if (!writable) return [];
  // The allowance of a site is not a record. A new quota with its prefix replaces it.
  if (q.From) return [rowButton("Override", q.Prefix, () => editQuota(null, q))];
  return [rowButton("Edit", q.Prefix || "all keys", () => editQuota(q)), rowButton("Delete", q.Prefix || "all keys", () => deleteQuota(q), "danger")];
}

function keysOf(prefix) {
  const folder = parentOf(`${prefix}*`);
  return h("a.item", { href: link("keys", folder, { begins: prefix.slice(folder.length) }) }, icon("folder"), prefix ? name(prefix) : "All keys");
}

export default async function showQuotas(view) {
  if (state.edge) return fill(view.root, notAtEdge("quotas"));
  const seesAll = await mayRead("operator");
  if (seesAll) showConditions(view, /quota_/);
  showRecords(view, {
    nouns: ["quota", "quotas"], target: "quotas", resource: "operator", create: editQuota, order: by("Prefix"),
    about: ["A write that would exceed a quota is rejected. Deletes always work.", !seesAll && " Only the quotas of keys that you may read are listed."],
    none: seesAll ? "A quota limits the number and the size of the keys under a prefix." : "No quota applies to the keys that you may read.",
    words: (q) => [q.Prefix],
    columns: ["Prefix", "Keys", "Size", "Writes per hour"],
    row, actions,
  });
}
