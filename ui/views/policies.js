// The list of ACL policies.

import { deletePolicy, editPolicy, isBuiltin, showPolicy } from "../actions/policies.js";
import { by, obstacle, rowButton, showRecords } from "../kit/admin.js";
import { fill, h } from "../kit/dom.js";
import { badge, button } from "../kit/parts.js";

export default async function showPolicies(view) {
  const problem = await obstacle("policies", "acl");
  if (problem) return fill(view.root, problem);
  showRecords(view, {
    nouns: ["policy", "policies"], target: "acl/policies", resource: "acl", create: editPolicy, order: by("Name"),
    about: "A policy is a set of rules. A change applies at once to every token and role that has the policy.",
    words: (p) => [p.Name, p.Description, p.ID],
    columns: ["Name", "Description"],
    row: (p) => [[h("strong", p.Name), " ", isBuiltin(p) && badge("built-in")], p.Description && h("div.title", p.Description)],
    actions: (p, writable) => [
      button("Rules", () => showPolicy(p), { "aria-label": `Rules of ${p.Name}` }),
      ...writable && !isBuiltin(p) ? [rowButton("Edit", p.Name, () => editPolicy(p)), rowButton("Delete", p.Name, () => deletePolicy(p), "danger")] : [],
    ],
  });
}
