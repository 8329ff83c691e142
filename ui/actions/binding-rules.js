// Creating, editing and deleting the binding rules of auth methods.

import { consistent } from "../kit/admin.js";
import { get } from "../kit/api.js";
import { h } from "../kit/dom.js";
import { areaField, choiceField, sideBySide, textField } from "../kit/fields.js";
import { name } from "../kit/format.js";
import { facts, notice, toast } from "../kit/parts.js";
import { deleteRecord, editRecord, send } from "./records.js";

const noun = "binding rule";
const types = { policy: "policy", role: "role", root: "root prefix" };

const load = ({ ID }, signal) => get(`acl/binding-rule/${ID}`, consistent, signal);

export const grantOf = (rule) => [h("span.muted", `${types[rule.BindType]} `), h("code", name(rule.BindName))];

export const selectorOf = (rule) => (rule.Selector ? h("code.whole", rule.Selector) : "every login");

/** editRule edits a binding rule, or creates one if it has no ID. */
export async function editRule(given) {
  const [methods, policy, role] = await Promise.all(["auth-methods", "policies", "roles"].map(async (kind) => (await get(`acl/${kind}`)).map((record) => record.Name)));
  if (methods.length === 0) throw new Error("A binding rule belongs to an auth method. Create one under Auth methods first.");
  const isNew = !given.ID;
  const rule = isNew ? { AuthMethod: methods.includes(given.AuthMethod) ? given.AuthMethod : methods[0], BindType: "policy" } : given;
  const method = choiceField(rule, "AuthMethod", "Auth method", Object.fromEntries(methods.map((m) => [m, m])));
  method.control.disabled = !isNew;
  const description = textField(rule, "Description", "Description");
  const type = choiceField(rule, "BindType", "Grants", types);
  const target = textField(rule, "BindName", "Name or prefix", { required: true, hint: "It may contain claims, as in ${value.namespace}." });
  const selector = areaField(rule, "Selector", "Selector", { hint: 'For example, value.namespace == "team-a". An empty selector matches every login.' });
  await editRecord({
    noun, title: isNew ? `New ${noun}` : `Edit the ${noun}`, record: rule, isNew, wide: true, load: isNew ? null : load,
    fields: [method, description, type, target, selector],
    content: [sideBySide(method, description), sideBySide(type, target), selector.node],
    async save(json, signal) {
      const saved = await (await send("PUT", `acl/binding-rule/${rule.ID ?? ""}`, { json, query: { cas: json.ModifyIndex }, signal })).json();
      const known = { policy, role }[json.BindType];
      const missing = known && !known.includes(json.BindName) && !json.BindName.includes("${");
      const warning = missing ? `Logins skip it until the ${json.BindType} ${json.BindName} exists.` : saved.Warning;
      toast(warning ? notice("warn", `Saved the ${noun}.`, warning) : `Saved the ${noun}`);
    },
  });
}

export const deleteRule = (rule) => deleteRecord({
  noun, title: `Delete this ${noun}?`, record: rule, target: `acl/binding-rule/${rule.ID}`, load,
  content: [
    facts({ "Auth method": rule.AuthMethod, Grants: grantOf(rule), Selector: selectorOf(rule) }),
    notice("warn", `New logins no longer get this ${types[rule.BindType]}.`, "Existing tokens keep it until they expire. This cannot be undone."),
  ],
});
