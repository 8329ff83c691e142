// Viewing, creating, editing and deleting ACL policies and roles.

import { by, consistent } from "../kit/admin.js";
import { get } from "../kit/api.js";
import { dialog } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { areaField, linksField, sideBySide, textField } from "../kit/fields.js";
import { plural } from "../kit/format.js";
import { notice, toast } from "../kit/parts.js";
import { state } from "../kit/state.js";
import { deleteRecord, editRecord, send } from "./records.js";

const example = 'key_prefix "team-a/" { policy = "write" }\nsession_prefix "" { policy = "write" }';

export const isBuiltin = (policy) => /^0{8}(-0{4}){3}-0{11}[12]$/.test(policy.ID);

const loader = (noun) => ({ ID }, signal) => get(`acl/${noun}/${ID}`, consistent, signal);

const ownWarning = (noun, links, { ID }) => links?.some((link) => link.ID === ID) && notice("warn", `Your own token has this ${noun}.`, "You may lose permissions that you need to undo the change.");

/** edit shows the form of a policy or role. grants is the field for its rules or its policies. */
async function edit(noun, record, grants, warning) {
  const isNew = !record.ID;
  const name = textField(record, "Name", "Name", { required: true, autofocus: isNew, maxlength: 256, pattern: "[A-Za-z0-9_\\-]+", hint: "Letters, digits, dashes and underscores." });
  const description = textField(record, "Description", "Description");
  const saved = await editRecord({
    noun, title: isNew ? `New ${noun}` : `Edit the ${noun} ${record.Name}`, record, isNew, wide: true,
    fields: [name, description, grants],
    content: [warning, sideBySide(name, description), grants.node],
    load: isNew ? null : loader(noun),
    save: async (json, signal) => (await send("PUT", `acl/${noun}/${record.ID ?? ""}`, { json, query: { cas: json.ModifyIndex }, signal })).json(),
  });
  if (saved?.Warnings) toast(notice("warn", `Saved the ${noun} ${saved.Name}, with warnings:`, saved.Warnings.join("; ")));
  else if (saved) toast(`Saved the ${noun} ${saved.Name}`);
}

/** editPolicy edits a policy, or creates one if none is given. */
export async function editPolicy(listed) {
  const policy = listed ? await get(`acl/policy/${listed.ID}`) : {};
  const hint = "The resources are key, key_prefix, session, session_prefix, agent, agent_prefix, operator and acl. The access is read, write or deny.";
  await edit("policy", policy, areaField(policy, "Rules", "Rules", { rows: 12, placeholder: example, hint }), ownWarning("policy", state.user?.Policies, policy));
}

/** editRole edits a role, or creates one if none is given. */
export async function editRole(role = {}) {
  await edit("role", role, linksField(role, "Policies", (await get("acl/policies")).sort(by("Name"))), ownWarning("role", state.user?.Roles, role));
}

export async function showPolicy({ ID }) {
  const { Name, Description, Rules, Datacenters } = await get(`acl/policy/${ID}`);
  await dialog({
    title: `The policy ${Name}`, wide: true, cancel: "Close",
    content: [Description && h("p.whole", Description), Datacenters && h("p", `It applies only in these datacenters: ${Datacenters.join(", ")}.`), h("pre.card.scrolls", Rules || "# no rules")],
  });
}

const remove = (noun, record, users, warning) => deleteRecord({
  noun, title: `Delete the ${noun} ${record.Name}?`, record, target: `acl/${noun}/${record.ID}`, load: loader(noun),
  content: [notice("warn", `It is used by ${users}.`, "They lose what it allows, and are no longer restricted by what it denies. This cannot be undone."), warning],
});

export async function deletePolicy(policy) {
  const [tokens, roles] = await Promise.all(["tokens", "roles"].map((kind) => get(`acl/${kind}`, { policy: policy.ID })));
  await remove("policy", policy, `${plural(tokens.length, "token")} and ${plural(roles.length, "role")}`, ownWarning("policy", state.user?.Policies, policy));
}

export async function deleteRole(role) {
  const tokens = await get("acl/tokens", { role: role.ID });
  await remove("role", role, plural(tokens.length, "token"), ownWarning("role", state.user?.Roles, role));
}
