// The list of ACL roles.

import { deleteRole, editRole } from "../actions/policies.js";
import { by, obstacle, rowButton, showRecords } from "../kit/admin.js";
import { fill, h } from "../kit/dom.js";
import { badge } from "../kit/parts.js";

export default async function showRoles(view) {
  const problem = await obstacle("roles", "acl");
  if (problem) return fill(view.root, problem);
  showRecords(view, {
    nouns: ["role", "roles"], target: "acl/roles", resource: "acl", create: editRole, order: by("Name"),
    about: "A role is a named set of policies.",
    none: "Use a role to change the policies of many tokens in one step.",
    words: (r) => [r.Name, r.Description, r.ID, ...(r.Policies ?? []).map((policy) => policy.Name)],
    columns: ["Name", "Description", "Policies"],
    row: (r) => [h("strong", r.Name), r.Description && h("div.title", r.Description), r.Policies ? h("div.tags", r.Policies.map((policy) => badge(policy.Name))) : h("span.muted", "none")],
    actions: (r, writable) => (writable ? [rowButton("Edit", r.Name, () => editRole(r)), rowButton("Delete", r.Name, () => deleteRole(r), "danger")] : []),
  });
}
