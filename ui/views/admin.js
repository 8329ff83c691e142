// The administration section. The URL #/admin/TAB selects one of its views, whose module is loaded on first use.

import { loadStyles } from "../kit/admin.js";
import { fill, h } from "../kit/dom.js";
import { heading } from "../kit/parts.js";
import { link } from "../kit/route.js";
import { mayRead, state } from "../kit/state.js";

const tabs = new Map(Object.entries({
  tokens: "Tokens", policies: "Policies", roles: "Roles", "auth-methods": "Auth methods", "binding-rules": "Binding rules",
  access: "Check access", quotas: "Quotas", usage: "Usage", "site-policies": "Site policies", backup: "Backup", snapshots: "Snapshots",
}));

/** firstTab returns a tab that has something to show to this user. */
async function firstTab() {
  if (state.edge) return "site-policies";
  return state.guarded && (!state.user || await mayRead("acl")) ? "tokens" : "quotas";
}

export default async function showAdmin(view) {
  const key = view.key || await firstTab();
  if (!tabs.has(key)) throw new Error("Page not found. Check the link.");
  const [module] = await Promise.all([import(`./${key}.js`), loadStyles()]);
  if (view.signal.aborted) return;
  const root = h("div.stack.spaced");
  document.title = `${tabs.get(key)} · Holdfast`;
  fill(view.root,
    heading("Administration", !state.editing && !state.edge && "To make changes, turn on Edit."),
    h("nav.tabs.wraps", { "aria-label": "Administration" }, [...tabs].map(([tab, label]) => h("a", { href: link("admin", tab), "aria-current": tab === key && "page" }, label))),
    root);
  await module.default({ ...view, key, root });
}
