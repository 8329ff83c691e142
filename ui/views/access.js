// The answer to "what may this token do to this key?". The node decides, as it does for `holdfast acl can`.

import { by, intro, recordTable, withoutACLs } from "../kit/admin.js";
import { get, request } from "../kit/api.js";
import { fill, h } from "../kit/dom.js";
import { name } from "../kit/format.js";
import { badge, empty, field, form, input, notice, select } from "../kit/parts.js";
import { go, link } from "../kit/route.js";
import { mayRead, state } from "../kit/state.js";

/** questions returns the permissions to check, as [description, access, resource, name]. */
const questions = (key) => [
  ...key ? [["Read this key", "read", "key", key], ["Change, lock or delete this key", "write", "key", key]] : [],
  [key ? "Read all keys that begin with it" : "Read all keys", "read", "key_prefix", key],
  [key ? "Change all keys that begin with it" : "Change all keys", "write", "key_prefix", key],
  ["View members, jobs and the backup", "read", "operator"],
  ["Manage members, jobs, quotas and sites", "write", "operator"],
  ["View tokens, policies and roles", "read", "acl"],
  ["Manage tokens, snapshots and the backup", "write", "acl"],
];

function verdict({ Allow, Mirror }) {
  if (Allow && Mirror) return badge(`read-only mirror ${Mirror}`, "warn");
  return Allow ? badge("allowed", "good") : badge("denied", "bad");
}

function caveats({ Root, Sites, Addresses } = {}, own) {
  return [
    Root && notice("info", ["The token's root prefix is ", name(Root), "."], own ? "Enter the key without it, as in your other requests." : "Enter the full name of the key, including the root."),
    (Sites || Addresses) && notice("info", "The token is not accepted everywhere.", `It works only ${[Sites && `at ${Sites.join(", ")}`, Addresses && `from ${Addresses.join(", ")}`].filter(Boolean).join(" and ")}.`),
  ];
}

export default async function showAccess({ root, query: { token = "", key = "" }, signal }) {
  if (!state.guarded) return fill(root, withoutACLs());
  const listable = !state.edge && await mayRead("acl");
  const others = listable ? (await get("acl/tokens", {}, signal)).filter((t) => t.AccessorID !== state.user?.AccessorID).sort(by("Description")) : [];
  const accessor = token === state.user?.AccessorID ? "" : token;
  const choices = { "": state.user ? "Your token" : "Requests without a token", ...accessor && { [accessor]: accessor } };
  for (const t of others) choices[t.AccessorID] = `${t.Description.slice(0, 60)} (${t.AccessorID.slice(0, 8)})`;
  const answer = h("div.stack");
  fill(root,
    intro(["Check what a token may do to a key, and which rule decides it. Site policies and quotas can still reject a write.", !listable && " Here you can check only your own access."]),
    h("div.question", form((values) => go(link("admin", "access", values)),
      field("Token", select({ name: "token", onchange: ({ target }) => target.form.requestSubmit() }, choices, accessor)),
      field("Key or prefix", input({ name: "key", value: key, placeholder: "team-a/config" })),
      h("button.primary", "Check"))),
    answer);
  if (accessor && state.cutOff) return fill(answer, empty("Unavailable", "Checking another token needs the leader, which this node cannot reach."));
  const asked = questions(key);
  const body = JSON.stringify(asked.map(([, Access, Resource, Segment]) => ({ Access, Resource, Segment })));
  const answers = await (await request("internal/acl/authorize", { method: "POST", query: { accessor }, body, signal })).json();
  fill(answer,
    caveats(accessor ? others.find((t) => t.AccessorID === accessor) : state.user ?? {}, !accessor),
    recordTable("Permissions", ["Action", "Result", "Decided by"], answers.map((a, i) => [asked[i][0], verdict(a), a.Why ? h("code", a.Why) : h("span.muted", "the default, because no rule matches")])));
}
