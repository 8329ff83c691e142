// Creating, editing and deleting site policies.

import { consistent } from "../kit/admin.js";
import { get, path } from "../kit/api.js";
import { h } from "../kit/dom.js";
import { flagField, linesField, textField } from "../kit/fields.js";
import { field, notice, select, toast } from "../kit/parts.js";
import { deleteRecord, editRecord, send } from "./records.js";

const noun = "site policy";
const modes = { none: "Nothing (read-only)", prefixes: "Only certain prefixes", held: "The prefixes that its edges hold", all: "Everything (exempt from patterns)" };

const load = async ({ Site }, signal) => (await get("site-policies", consistent, signal)).find((policy) => policy.Site === Site);

function modeOf({ ReadOnly, WritePrefixes, Unrestricted }) {
  if (ReadOnly) return "none";
  if (Unrestricted) return "all";
  return WritePrefixes ? "prefixes" : "held";
}

/** writesField edits the three properties that say what a site may change, which exclude each other. */
function writesField(policy) {
  const prefixes = linesField(policy, "WritePrefixes", "Prefixes that it may change", { rows: 3, required: true, hint: "One per line. {site} stands for the name of the site." });
  const mode = select({ onchange: update }, modes, modeOf(policy));
  function update() {
    prefixes.node.hidden = prefixes.control.disabled = mode.value !== "prefixes";
  }
  update();
  return {
    node: h("div.stack", field("The site may change", mode), prefixes.node),
    read: () => ({ ReadOnly: mode.value === "none", Unrestricted: mode.value === "all", WritePrefixes: [], ...mode.value === "prefixes" && prefixes.read() }),
  };
}

/** editSitePolicy edits a site policy, or creates one if none is given. */
export function editSitePolicy(policy = { ReadOnly: true }) {
  const isNew = !policy.Site;
  return editRecord({
    noun, title: isNew ? "New site policy" : `Edit the site policy ${policy.Site}`, record: policy, isNew, load,
    fields: [
      textField(policy, "Site", "Site or pattern", { required: true, autofocus: isNew, disabled: !isNew, hint: "In a pattern such as shop-*, the * matches any text. A label such as region=north selects the sites that have it." }),
      writesField(policy),
      linesField(policy, "Prefixes", "Prefixes that its edges hold", { rows: 3, placeholder: "all keys", hint: "One per line. Edges drop all other keys. A site with such prefixes cannot have voters or learners." }),
      textField(policy, "HistoryAge", "History that its edges hold", { placeholder: "as much as the members", hint: "A duration of at least a minute, such as 10m or 24h." }),
      flagField("force", "Let sites that a label selects hold or change more than before"),
    ],
    async save({ force, ...json }, signal) {
      await send("PUT", path("site-policies", json.Site), { json, query: { force }, signal });
      toast(`Saved the site policy ${json.Site}`);
    },
  });
}

export const deleteSitePolicy = (policy) => deleteRecord({
  noun, title: `Delete the site policy ${policy.Site}?`, record: policy, target: path("site-policies", policy.Site), load,
  query: { force: true }, // the user has confirmed the warning below
  content: notice("warn", "Its sites fall back to the next policy that matches them.", "If there is none, they may change every key, and their edges fetch all keys."),
});
