// The list of ACL tokens.

import { deleteToken, editToken, isAnonymous, isOwn, titleOf } from "../actions/tokens.js";
import { by, obstacle, rowButton, showRecords } from "../kit/admin.js";
import { fill, h } from "../kit/dom.js";
import { moment, name, number, plural, span } from "../kit/format.js";
import { badge, button } from "../kit/parts.js";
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

/** subjectOf returns the subject in the description of a login's token, if there is one. */
const subjectOf = (token) => token.Description?.match(/^token created via login as "((?:[^"\\]|\\.)*)"/)?.[1].replace(/\\(["\\])/g, "$1");

/** groupOf identifies a login's method and subject. The accessor IDs of one subject end alike, but are random without a subject. */
const groupOf = (t) => `${t.AuthMethod} ${/^token created via login(:|$)/.test(t.Description) ? "" : t.AccessorID.slice(-12)}`;

/** grouper returns a function that replaces the logins of each subject with one row, which they follow while it is expanded. */
function grouper() {
  const expanded = new Set();
  return (tokens, redraw) => {
    const groups = new Map();
    for (const token of tokens) {
      const key = token.AuthMethod ? groupOf(token) : token.AccessorID;
      if (!groups.has(key)) groups.set(key, []);
      groups.get(key).push(token);
    }
    return [...groups].flatMap(([key, logins]) => {
      if (logins.length === 1) return logins;
      const open = expanded.has(key);
      const toggle = () => {
        if (!expanded.delete(key)) expanded.add(key);
        redraw();
      };
      return [{ logins, open, toggle }].concat(open ? logins : []);
    });
  };
}

function groupRow({ logins, open, toggle }) {
  const latest = (property) => logins.reduce((a, b) => (new Date(b[property] ?? 0) > new Date(a[property] ?? 0) ? b : a));
  const newest = latest("CreateTime");
  const subject = subjectOf(logins.find(subjectOf) ?? newest) ?? "No subject";
  const label = `${open ? "Hide" : "Show"} ${plural(logins.length, "token")}`;
  return [
    [
      h("strong.title", h("bdi", subject)),
      h("div.tags", logins.some(isOwn) && badge("your token", "good"), badge(`login: ${newest.AuthMethod}`, "info")),
      h("div", button(label, toggle, { "aria-expanded": String(open), "aria-label": `${label} of ${subject}` })),
    ],
    [grants(newest), h("div", h("small", "of the newest login"))], restrictions(newest), expiry(latest("ExpirationTime")), lastUse(latest("LastUsed")),
  ];
}

export default async function showTokens(view) {
  const problem = await obstacle("tokens", "acl");
  if (problem) return fill(view.root, problem);
  showRecords(view, {
    nouns: ["token", "tokens"], target: "acl/tokens", resource: "acl", create: editToken, order: by("Description"),
    about: "A token has the permissions of its policies and roles. Choose a token to check what it may do.",
    words: (t) => [t.Description, t.AccessorID, t.Root, t.AuthMethod, ...t.Sites ?? [], ...[...t.Policies ?? [], ...t.Roles ?? []].map((l) => l.Name)],
    columns: ["Token", "Policies and roles", "Restrictions", ["Expires", "tight"], ["Last used", "tight"]],
    group: grouper(),
    row: (t) => (t.logins ? groupRow(t) : [identity(t), grants(t), restrictions(t), expiry(t), lastUse(t)]),
    actions: (t, writable) => (writable && !t.logins ? [rowButton("Edit", titleOf(t), () => editToken(t)), !isAnonymous(t) && rowButton("Delete", titleOf(t), () => deleteToken(t), "danger")] : []),
  });
}
