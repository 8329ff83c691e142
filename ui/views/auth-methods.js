// The list of auth methods.

import { deleteMethod, editMethod, testLogin } from "../actions/auth-methods.js";
import { by, obstacle, rowButton, showRecords } from "../kit/admin.js";
import { fill, h } from "../kit/dom.js";
import { number } from "../kit/format.js";
import { notice } from "../kit/parts.js";
import { link } from "../kit/route.js";

export default async function showMethods(view) {
  const problem = await obstacle("auth methods", "acl");
  if (problem) return fill(view.root, problem);
  showRecords(view, {
    nouns: ["auth method", "auth methods"], target: "acl/auth-methods", resource: "acl", create: editMethod, order: by("Name"),
    about: "An auth method lets workloads exchange a JWT for a short-lived token. Choose a method to see its binding rules.",
    none: "Create one for each Kubernetes cluster or other issuer of JWTs.",
    words: (m) => [m.Name, m.DisplayName, m.Description],
    columns: ["Name", "Description", "Token lifetime", "Rate limit", "Valid at"],
    row: (m) => [
      h("a.item.title", { href: link("admin", "binding-rules", { filter: m.Name }) }, m.Name),
      [m.Description && h("div.title", m.Description), m.Warnings?.map((warning) => notice("warn", "Warning:", warning))],
      m.MaxTokenTTL ?? "1h", m.TokenRateLimit ? `${number(m.TokenRateLimit)}/s` : h("span.muted", "none"), m.TokenScope === "site" ? "the site of the login" : "every site",
    ],
    actions: (m, writable) => (writable ? [rowButton("Test", m.Name, () => testLogin(m)), rowButton("Edit", m.Name, () => editMethod(m)), rowButton("Delete", m.Name, () => deleteMethod(m), "danger")] : []),
  });
}
