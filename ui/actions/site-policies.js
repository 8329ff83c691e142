// Creating, editing and deleting site policies.

import { consistent } from "../kit/admin.js";
import { get, path, request } from "../kit/api.js";
import { fill, h } from "../kit/dom.js";
import { linesField, textField } from "../kit/fields.js";
import { field, notice, select, toast } from "../kit/parts.js";
import { deleteRecord, editRecord, objector, prefixHazard, send } from "./records.js";

const noun = "site policy";
const modes = { none: "Nothing (read-only)", prefixes: "Only certain prefixes", held: "The prefixes that its edges hold", all: "Everything (exempt from patterns)" };

const load = async ({ Site }, signal) => (await get("site-policies", consistent, signal)).find((policy) => policy.Site === Site);

const prefixesOf = ({ Prefixes = [], WritePrefixes = [] }) => [...Prefixes, ...WritePrefixes];

/** isUnknownSite reports whether name is not a pattern or a label, and no site has it. */
async function isUnknownSite(name, signal) {
  if (/[*=]/.test(name)) return false;
  const list = (target, query) => get(target, query, signal).catch(() => null); // The user can still confirm the name.
  const [sites, labels, edges] = await Promise.all([list("sites"), list("site-labels"), list("edges", { site: name })]);
  return !sites?.some((site) => site.Name === name) && !labels?.[name] && !edges?.Edges.length;
}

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

/** siteNotice lists the sites of a preview that have the highest value of a property. It returns null if there are none. */
function siteNotice(title, sites, property) {
  const most = sites.toSorted((a, b) => b[property] - a[property]).slice(0, 5);
  return sites.length > 0 ? notice("warn", `${title}: ${sites.length}`, h("ul", most.map(({ Description }) => h("li", Description)))) : null;
}

/**
 * sender returns a function that changes or deletes a policy. If the change widens, narrows or misses a site, the first call writes nothing
 * and shows the preview in the given element. A second call with the same outcome makes the change.
 */
function sender(preview) {
  let shown;
  return async (method, name, json, signal, check) => {
    const target = path("site-policies", name);
    const { Policy, Wider = [], Narrower = [], Overridden = {}, Index } = await (await request(target, { method, body: JSON.stringify(json), query: { dry_run: true }, signal })).json();
    await check(); // Index covers only the changes after the preview.
    const affected = [...Wider, ...Narrower];
    const missed = Object.entries(Overridden).map(([site, policy]) => ({ Description: `${site} follows the policy ${policy}`, Keys: 0 }));
    const outcome = JSON.stringify([Policy, Index, affected.map(({ Site }) => Site)]);
    if (affected.length + missed.length > 0 && outcome !== shown) {
      shown = outcome;
      fill(preview, siteNotice("Sites that would stop serving keys", Narrower, "Keys"), siteNotice("Sites that would hold or could change more", Wider, "Bytes"),
        siteNotice("Sites that the change does not reach", missed, "Keys"));
      const effect = Wider.length > 0 ? "widens sites" : "withdraws keys from sites";
      throw Object.assign(new Error(`This change ${affected.length > 0 ? effect : "does not reach all sites"}`), { hint: "Review them above, then repeat the change or cancel.", outcome: "Nothing was written." });
    }
    await send(method, target, { json, query: { force: affected.length > 0, cas: String(Index) }, signal });
  };
}

/** editSitePolicy edits a site policy, or creates one if none is given. */
export function editSitePolicy(policy = { ReadOnly: true }) {
  const isNew = !policy.Site;
  const preview = h("div");
  const change = sender(preview);
  const object = objector();
  const fields = [
    textField(policy, "Site", "Site or pattern", { required: true, autofocus: isNew, disabled: !isNew, hint: "In a pattern such as shop-*, the * matches any text. A label such as region=north selects the sites that have it." }),
    writesField(policy),
    linesField(policy, "Prefixes", "Prefixes that its edges hold", { rows: 3, placeholder: isNew ? "the keys that they hold now" : "all keys", hint: "One per line. Edges drop all other keys. A site with such prefixes cannot have voters or learners." }),
    textField(policy, "HistoryAge", "History that its edges hold", { placeholder: isNew ? "as much as now" : "as much as the members", hint: "A duration of at least a minute, such as 10m or 24h." }),
  ];
  return editRecord({
    noun, title: isNew ? "New site policy" : `Edit the site policy ${policy.Site}`, record: policy, isNew, load, fields,
    content: [fields.map((f) => f.node), preview],
    async save(json, signal, check) {
      const hazards = prefixesOf(json).filter((prefix) => !prefixesOf(policy).includes(prefix)).map(prefixHazard).filter(Boolean);
      if (isNew && await isUnknownSite(json.Site, signal)) hazards.push(`no site is named ${json.Site}`);
      if (hazards.length > 0) object(hazards.join("; "), json);
      if (json.Prefixes?.length > 0 && String(json.Prefixes) !== String(policy.Prefixes) || json.Unrestricted) delete json.NoKeys;
      await change("PUT", json.Site, json, signal, check);
      toast(`Saved the site policy ${json.Site}`);
    },
  });
}

export function deleteSitePolicy(policy) {
  const preview = h("div");
  const change = sender(preview);
  return deleteRecord({
    noun, title: `Delete the site policy ${policy.Site}?`, record: policy, load,
    remove: (signal, check) => change("DELETE", policy.Site, undefined, signal, check),
    content: [notice("warn", "Its sites fall back to the next policy that matches them.", "If there is none, they may change every key, and their edges fetch all keys."), preview],
  });
}
