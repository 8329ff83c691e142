// The list of site policies.

import { deleteSitePolicy, editSitePolicy } from "../actions/site-policies.js";
import { by, denied, prefixList, rowButton, showRecords } from "../kit/admin.js";
import { fill, h } from "../kit/dom.js";
import { state } from "../kit/state.js";

export default function showSitePolicies(view) {
  if (state.guarded && !state.user) return fill(view.root, denied("site policies"));
  showRecords(view, {
    nouns: ["site policy", "site policies"], target: "site-policies", resource: "operator", create: editSitePolicy, order: by("Site"),
    about: state.edge
      ? "An edge knows only the policy of its own site. To change it, open the web UI of a voter."
      : "A site policy limits what can be changed through a remote site, and which keys its edges hold. A site's own policy wins over labels, and labels win over patterns.",
    none: state.edge ? "This site is not restricted." : "No site is restricted.",
    words: (p) => [p.Site, ...p.Prefixes ?? [], ...p.WritePrefixes ?? []],
    columns: ["Sites", "Keys held", "May change"],
    row: (p) => [h("strong", p.Site), p.NoKeys ? "none at edges" : prefixList(p.Prefixes) || "all", p.ReadOnly ? "none" : prefixList(p.WritePrefixes ?? p.Prefixes) || "all"],
    actions: (p, writable) => (writable ? [rowButton("Edit", p.Site, () => editSitePolicy(p)), rowButton("Delete", p.Site, () => deleteSitePolicy(p), "danger")] : []),
  });
}
