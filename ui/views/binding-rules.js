// The list of the binding rules of all auth methods.

import { deleteRule, editRule, grantOf, selectorOf } from "../actions/binding-rules.js";
import { by, obstacle, rowButton, showRecords } from "../kit/admin.js";
import { fill, h } from "../kit/dom.js";

const titleOf = (r) => `${r.BindType} ${r.BindName} of ${r.AuthMethod}`;

export default async function showRules(view) {
  const problem = await obstacle("binding rules", "acl");
  if (problem) return fill(view.root, problem);
  showRecords(view, {
    nouns: ["binding rule", "binding rules"], target: "acl/binding-rules", resource: "acl",
    create: () => editRule({ AuthMethod: view.query.filter }),
    order: (a, b) => by("AuthMethod")(a, b) || a.CreateIndex - b.CreateIndex,
    about: "A binding rule gives a policy, a role or a root prefix to the logins that match its selector. Changes apply only to new logins.",
    none: "A login fails unless a rule gives it a policy or a role.",
    words: (r) => [r.AuthMethod, r.BindName, r.Selector, r.Description, r.ID],
    columns: ["Auth method", "Grants", "Selector", "Description"],
    row: (r) => [h("strong", r.AuthMethod), grantOf(r), selectorOf(r), r.Description && h("div.title", r.Description)],
    actions: (r, writable) => (writable ? [rowButton("Edit", titleOf(r), () => editRule(r)), rowButton("Delete", titleOf(r), () => deleteRule(r), "danger")] : []),
  });
}
