// Creating, editing and deleting site policies.

import { consistent } from "../kit/admin.js";
import { get, path, request } from "../kit/api.js";
import { h } from "../kit/dom.js";
import { linesField, textField } from "../kit/fields.js";
import { plural } from "../kit/format.js";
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

/** writesField edits the three properties that say what a site may change. A read-only site keeps its write prefixes. */
function writesField(policy) {
  const prefixes = linesField(policy, "WritePrefixes", "Prefixes that it may change", { rows: 3, required: true, hint: "One per line. {site} stands for the name of the site." });
  const mode = select({ onchange: update }, modes, modeOf(policy));
  function update() {
    prefixes.node.hidden = prefixes.control.disabled = mode.value !== "prefixes";
  }
  update();
  return {
    node: h("div.stack", field("The site may change", mode), prefixes.node),
    read: () => ({ ReadOnly: mode.value === "none", Unrestricted: mode.value === "all", ...mode.value !== "none" && { WritePrefixes: [] }, ...mode.value === "prefixes" && prefixes.read() }),
  };
}

/** change writes or deletes a policy, with a check-and-set on the index of all policies. It returns the sites that it does not reach. */
async function change(method, name, json, signal, check) {
  const target = path("site-policies", name);
  const { Overridden = {}, Index } = await (await request(target, { method, body: JSON.stringify(json), query: { dry_run: true }, signal })).json();
  await check(); // Index covers only the changes after the preview.
  await send(method, target, { json, query: { cas: String(Index) }, signal });
  return Object.keys(Overridden);
}

/** editSitePolicy edits a site policy, or creates one if none is given. */
export function editSitePolicy(policy = { ReadOnly: true }) {
  const isNew = !policy.Site;
  const fields = [
    textField(policy, "Site", "Site or pattern", { required: true, autofocus: isNew, disabled: !isNew, hint: "In a pattern such as shop-*, the * matches any text. A label such as region=north selects the sites that have it." }),
    writesField(policy),
    linesField(policy, "Prefixes", "Prefixes that its edges hold", { rows: 3, placeholder: isNew ? "the keys that they hold now" : "all keys", hint: "One per line. Edges drop all other keys. A site with such prefixes cannot have voters or learners." }),
    textField(policy, "HistoryAge", "History that its edges hold", { placeholder: isNew ? "as much as now" : "as much as the members", hint: "A duration of at least a minute, such as 10m or 24h." }),
  ];
  return editRecord({
    noun, title: isNew ? "New site policy" : `Edit the site policy ${policy.Site}`, record: policy, isNew, load, fields,
    async save(json, signal, check) {
      if (json.Prefixes?.length > 0 && String(json.Prefixes) !== String(policy.Prefixes) || json.Unrestricted) delete json.NoKeys;
      const missed = await change("PUT", json.Site, json, signal, check);
      const done = `Saved the site policy ${json.Site}`;
      toast(missed.length > 0 ? notice("warn", `${done}.`, `Another policy takes precedence at ${plural(missed.length, "site")}, such as ${missed[0]}.`) : done);
    },
  });
}

export function deleteSitePolicy(policy) {
  return deleteRecord({
    noun, title: `Delete the site policy ${policy.Site}?`, record: policy, target: path("site-policies", policy.Site), load,
    remove: (signal, check) => change("DELETE", policy.Site, undefined, signal, check),
    content: notice("warn", "Its sites fall back to the next policy that matches them.", "If there is none, they may change every key, and their edges fetch all keys."),
  });
}
