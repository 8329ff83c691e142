// The list of ACL tokens.

import { deleteToken, editToken, isAnonymous, isOwn, titleOf } from "../actions/tokens.js";
import { by, obstacle, rowButton, showRecords } from "../kit/admin.js";
import { fill, h } from "../kit/dom.js";
import { moment, name, number, span } from "../kit/format.js";
import { badge } from "../kit/parts.js";
import { link } from "../kit/route.js";

const expiresSoon = 7 * 86400e3;

const identity = (token) => [
  h("a.item.title", { href: link("admin", "access", { token: token.AccessorID }), title: "Check what this token may do" }, h("bdi", token.Description || "No description")),
  h("div", h("small", h("code", token.AccessorID))),
  (isOwn(token) || token.AuthMethod) && h("div.tags", isOwn(token) && badge("your token", "good"), token.AuthMethod && badge(`login: ${token.AuthMethod}`, "info")),
];

function grants({ Policies = [], Roles = [] }) {
  if (Policies.length + Roles.length === 0) return h("span.muted", "none");
  return h("div.tags", Policies.map((policy) => badge(policy.Name)), Roles.map((role) => badge(`role: ${role.Name}`, "info")));
}

const restrictions = ({ Root, Sites, Addresses, Certificates, RateLimit }) => Object.entries({
  root: Root && h("code", name(Root)), sites: Sites?.join(", "), from: Addresses?.join(", "), certificates: Certificates?.join(", "), rate: RateLimit && `${number(RateLimit)}/s`,
}).map(([term, value]) => (value ? h("div", h("span.muted", `${term} `), value) : null));

function expiry({ ExpirationTime }) {
  if (!ExpirationTime) return h("span.muted", "never");
  const left = new Date(ExpirationTime) - Date.now();
  return [moment(ExpirationTime), left < expiresSoon && h("div", left > 0 ? badge(`in ${span(left)}`, "warn") : badge("expired", "bad"))];
}

const lastUse = ({ LastUsed, LastAddress }) => (LastUsed ? [moment(LastUsed), h("div", h("small", LastAddress))] : h("span.muted", "not recorded"));

export default async function showTokens(view) {
  const problem = await obstacle("tokens", "acl");
  if (problem) return fill(view.root, problem);
  showRecords(view, {
    nouns: ["token", "tokens"], target: "acl/tokens", resource: "acl", create: editToken, order: by("Description"),
    about: "A token has the permissions of its policies and roles. Choose a token to check what it may do.",
    words: (t) => [t.Description, t.AccessorID, t.Root, t.AuthMethod, ...t.Sites ?? [], ...[...t.Policies ?? [], ...t.Roles ?? []].map((l) => l.Name)],
    columns: ["Token", "Policies and roles", "Restrictions", ["Expires", "tight"], ["Last used", "tight"]],
    row: (t) => [identity(t), grants(t), restrictions(t), expiry(t), lastUse(t)],
    actions: (t, writable) => (writable ? [rowButton("Edit", titleOf(t), () => editToken(t)), !isAnonymous(t) && rowButton("Delete", titleOf(t), () => deleteToken(t), "danger")] : []),
  });
}
