// Creating, editing and deleting ACL tokens.

import { by, consistent } from "../kit/admin.js";
import { get } from "../kit/api.js";
import { copyText } from "../kit/clipboard.js";
import { dialog, typed } from "../kit/dialog.js";
import { fill, h } from "../kit/dom.js";
import { folded, limitField, linesField, linksField, sideBySide, textField, wordsField } from "../kit/fields.js";
import { moment } from "../kit/format.js";
import { button, facts, field, input, notice, select, toast } from "../kit/parts.js";
import { state } from "../kit/state.js";
import { deleteRecord, editRecord, send } from "./records.js";

const never = "0001-01-01T00:00:00Z"; // Go's zero time removes the expiry, whereas an omitted time keeps it.
const lifetimes = { "1h": "In 1 hour", "24h": "In 1 day", "168h": "In 7 days", "720h": "In 30 days", "2160h": "In 90 days", "8760h": "In 1 year" };

export const isAnonymous = (token) => token.AccessorID === "00000000-0000-0000-0000-000000000002";
export const isOwn = (token) => token.AccessorID === state.user?.AccessorID;
export const titleOf = (token) => token.Description || token.AccessorID;

const load = ({ AccessorID }, signal) => get(`acl/token/${AccessorID}`, consistent, signal);

function expiryField({ ExpirationTime }) {
  const date = input({ type: "datetime-local", "aria-label": "Time of expiry", required: true, hidden: true, disabled: true });
  const onchange = ({ target }) => {
    date.hidden = date.disabled = target.value !== "date";
  };
  const choice = select({ onchange }, { ...ExpirationTime && { keep: moment(ExpirationTime).textContent }, never: "Never", ...lifetimes, date: "At a date and time…" });
  function read() {
    if (choice.value === "keep") return {};
    if (choice.value === "never") return { ExpirationTime: never };
    if (choice.value === "date") return { ExpirationTime: new Date(date.value).toISOString() };
    return { ExpirationTTL: choice.value, ExpirationTime: undefined };
  }
  return { node: h("div.stack", field("Expires", choice), date), read };
}

const warningsOf = ({ Warnings }) => Warnings && notice("warn", "Saved the token, with warnings:", Warnings.join("; "));

function showSecret(token) {
  const secret = input({ class: "secret", value: token.SecretID, readonly: true, onfocus: ({ target }) => target.select() });
  const status = h("span.muted", { role: "status" });
  const copy = () => copyText(token.SecretID).then(() => fill(status, "Copied"), (error) => fill(status, error.message));
  return dialog({
    title: "The token was created",
    content: [
      notice("warn", "Copy the secret now.", "The cluster stores only its hash, so it cannot be shown again."),
      warningsOf(token),
      field("Secret", secret),
      h("div.actions", button("Copy the secret", copy, { kind: "primary", autofocus: true }), status),
      facts({ Description: token.Description.slice(0, 200), "Accessor ID": h("code", token.AccessorID), Expires: moment(token.ExpirationTime, "never") }),
    ],
    cancel: "Done",
  });
}

/** editToken edits a token, or creates one if none is given. */
export async function editToken(token = {}) {
  const isNew = !token.AccessorID;
  const [allPolicies, allRoles] = await Promise.all([get("acl/policies"), get("acl/roles")]);
  const description = textField(token, "Description", "Description", { autofocus: true, required: isNew, hint: "The history of a key shows it as the author of a change." });
  const policies = linksField(token, "Policies", allPolicies.sort(by("Name")));
  const roles = linksField(token, "Roles", allRoles.sort(by("Name")));
  const expiry = expiryField(token);
  const root = textField(token, "Root", "Root prefix", { disabled: !isNew, placeholder: "none", hint: "The token sees only the keys under it, such as team-a/. It cannot be changed later." });
  const sites = wordsField(token, "Sites", "Sites", { placeholder: "all sites", hint: "The sites that accept the token, separated by commas." });
  const rate = limitField(token, "RateLimit", "Requests per second");
  const addresses = wordsField(token, "Addresses", "Client addresses", { placeholder: "any address", hint: "IP addresses or CIDR ranges, separated by commas." });
  const certificates = linesField(token, "Certificates", "Client certificate names", { hint: "A client with one of these certificates needs no secret. Enter one name per line." });

  const saved = await editRecord({
    noun: "token", title: isNew ? "New token" : "Edit the token", record: token, isNew, wide: true,
    fields: [description, policies, roles, expiry, root, sites, rate, addresses, certificates],
    content: [
      isOwn(token) && notice("warn", "You are logged in with this token.", "If you restrict it, you may be unable to undo the change."),
      isAnonymous(token) && notice("warn", "This token applies to every request without a token.", "Anyone who can reach a node gets its permissions."),
      token.AuthMethod && notice("info", `This token comes from a login with ${token.AuthMethod}.`, "A change does not affect the tokens of later logins."),
      description.node, sideBySide(policies, roles), isAnonymous(token) ? rate.node : sideBySide(expiry, rate), sideBySide(root, sites),
      folded("Addresses and certificates", token.Addresses || token.Certificates, addresses, certificates),
    ],
    load: isNew ? null : load,
    save: async (json, signal) => (await send("PUT", `acl/token/${token.AccessorID ?? ""}`, { json, query: { cas: json.ModifyIndex }, signal })).json(),
  });
  if (saved && isNew) await showSecret(saved);
  else if (saved) toast(warningsOf(saved) ?? "Saved the token");
}

export const deleteToken = (token) => deleteRecord({
  noun: "token", title: "Delete this token?", record: token, target: `acl/token/${token.AccessorID}`, load,
  content: [
    facts({ Description: token.Description.slice(0, 200), "Accessor ID": h("code", token.AccessorID), "Last used": moment(token.LastUsed, "no use recorded") }),
    notice("warn", "Clients that use it lose access at once.", "This cannot be undone."),
    isOwn(token) && [notice("bad", "You are logged in with this token.", "Make sure that you have another token that can manage ACLs."), typed("delete my token")],
  ],
});
