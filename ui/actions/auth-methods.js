// Creating, editing, testing and deleting auth methods.

import { consistent } from "../kit/admin.js";
import { get } from "../kit/api.js";
import { dialog, typed } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { areaField, choiceField, folded, limitField, linesField, sideBySide, textField } from "../kit/fields.js";
import { moment, name, plural } from "../kit/format.js";
import { publicKeys } from "../kit/jwks.js";
import { facts, notice, toast } from "../kit/parts.js";
import { state } from "../kit/state.js";
import { deleteRecord, editRecord, send } from "./records.js";

const noun = "auth method";
const nested = "Config.";

/** load returns a method with a property Config.NAME for each setting, so that edits of different settings can be merged. */
async function load({ Name }, signal) {
  const found = await get(`acl/auth-method/${Name}`, consistent, signal);
  if (!found) return null;
  const { Config, ...method } = found;
  for (const [setting, value] of Object.entries(Config)) method[nested + setting] = value;
  return method;
}

/** nest converts the result of load back to the API's format. */
function nest(record) {
  const method = { Config: {} };
  for (const [property, value] of Object.entries(record)) {
    if (property.startsWith(nested)) method.Config[property.slice(nested.length)] = value;
    else method[property] = value;
  }
  return { ...method, MaxTokenTTL: method.MaxTokenTTL?.trim() || undefined };
}

function mappingsField(record, property, label, options) {
  const lines = linesField({ lines: Object.entries(record[property] ?? {}).map((pair) => pair.join(" = ")) }, "lines", label, options);
  function parse(line) {
    const pair = line.trim().match(/^(.+?)\s*=\s*(\w+)$/);
    if (!pair) throw new Error(`${label}: write each line as CLAIM = NAME, such as sub = subject`);
    return pair.slice(1);
  }
  return { node: lines.node, read: () => ({ [property]: Object.fromEntries(lines.read().lines.map(parse)) }) };
}

function keysField(record, property, label, options) {
  const { node, control } = areaField({ text: record[property]?.map((key) => key.trim()).join("\n") }, "text", label, options);
  return { node, read: () => ({ [property]: publicKeys(control.value) }) };
}

/** editMethod edits an auth method, or creates one if none is given. */
export async function editMethod(listed) {
  const [m, isNew] = [listed ? await load(listed) : { Type: "jwt" }, !listed];
  if (!m) throw new Error(`This ${noun} no longer exists`);
  const f = {
    name: textField(m, "Name", "Name", { required: true, autofocus: isNew, disabled: !isNew, maxlength: 64, pattern: "[A-Za-z0-9_\\-]+", hint: "Letters, digits, dashes and underscores." }),
    description: textField(m, "Description", "Description"),
    discovery: textField(m, "Config.OIDCDiscoveryURL", "OIDC discovery URL", { hint: "The issuer's URL, if every voter can fetch its keys. Otherwise, set public keys or a JWKS URL below." }),
    audiences: linesField(m, "Config.BoundAudiences", "Audiences", { hint: "One per line, such as holdfast." }),
    claims: mappingsField(m, "Config.ClaimMappings", "Claim mappings", { hint: "One per line. With /kubernetes.io/namespace = namespace, binding rules can use value.namespace." }),
    ttl: textField(m, "MaxTokenTTL", "Token lifetime", { placeholder: "1h" }),
    rate: limitField(m, "TokenRateLimit", "Requests per second", { step: "any", hint: "For each subject, at each node." }),
    scope: choiceField(m, "TokenScope", "Tokens are valid at", { cluster: "every site", site: "the site of the login" }),
    issuer: textField(m, "Config.BoundIssuer", "Issuer", { hint: "The required value of the claim iss." }),
    keys: keysField(m, "Config.JWTValidationPubKeys", "Public keys", { rows: 4, hint: "PEM blocks, or a key set such as the output of kubectl get --raw /openid/v1/jwks." }),
    jwks: textField(m, "Config.JWKSURL", "JWKS URL"),
    lists: mappingsField(m, "Config.ListClaimMappings", "List claim mappings", { hint: "With groups = groups, selectors can use list.groups." }),
    discoveryCA: areaField(m, "Config.OIDCDiscoveryCACert", "CA certificate of the discovery URL"),
    jwksCA: areaField(m, "Config.JWKSCACert", "CA certificate of the JWKS URL"),
  };
  await editRecord({
    noun, title: isNew ? `New ${noun}` : `Edit the ${noun} ${m.Name}`, record: m, isNew, wide: true, load: isNew ? null : load,
    fields: Object.values(f),
    content: [
      sideBySide(f.name, f.description), sideBySide(f.discovery, f.audiences), f.claims.node, sideBySide(f.ttl, f.rate, f.scope),
      folded("Issuer and keys without discovery", !isNew && !f.discovery.control.value, f.issuer, f.keys, f.jwks),
      folded("List claims and CA certificates", false, f.lists, f.discoveryCA, f.jwksCA),
    ],
    async save(record, signal) {
      const json = nest(record);
      await send("PUT", `acl/auth-method/${m.Name ?? ""}`, { json, query: { cas: json.ModifyIndex }, signal });
      toast(`Saved the ${noun} ${json.Name}`);
    },
  });
}

export async function deleteMethod(method) {
  const [rules, tokens] = await Promise.all(["binding-rules", "tokens"].map((kind) => get(`acl/${kind}`, { ...consistent, authmethod: method.Name })));
  await deleteRecord({
    noun, title: `Delete the ${noun} ${method.Name}?`, record: method, target: `acl/auth-method/${method.Name}`, load,
    content: [
      notice("warn", `This also deletes its ${plural(rules.length, "binding rule")} and ${plural(tokens.length, "token")}.`, "Its workloads lose access at once, and cannot log in again. This cannot be undone."),
      state.user?.AuthMethod === method.Name && notice("warn", "Your own token is one of them."),
      typed(method.Name),
    ],
  });
}

/** testLogin logs in with a JWT, logs out again, and shows the permissions that the token had. */
export async function testLogin({ Name }) {
  const jwt = areaField({}, "BearerToken", "JWT", { rows: 6, required: true, autofocus: true, hint: "For example, the output of kubectl create token ACCOUNT --audience holdfast." });
  async function run({ signal }) {
    const token = await (await send("POST", "acl/login", { json: { AuthMethod: Name, BearerToken: jwt.control.value.trim() }, secret: "", signal })).json();
    const outcome = await send("POST", "acl/logout", { secret: token.SecretID }).then(
      () => "The test token has been deleted.",
      (error) => ["The test token expires at ", moment(token.ExpirationTime), `. Deleting it failed: ${error.message}`]);
    const names = (links) => links?.map((link) => link.Name).join(", ") || "none";
    return [facts({ Policies: names(token.Policies), Roles: names(token.Roles), "Root prefix": token.Root ? h("code", name(token.Root)) : "none" }), h("p.muted", outcome)];
  }
  const content = await dialog({ title: `Test a login with ${Name}`, writes: true, content: jwt.node, choices: [{ label: "Test", run }] });
  if (content) await dialog({ title: "The login succeeded", content, cancel: "Close" });
}
