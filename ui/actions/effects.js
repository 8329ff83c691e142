// Finding out what a copy or an import would overwrite or expose, before it writes anything.

import { get, path, request } from "../kit/api.js";
import { plural } from "../kit/format.js";
import { anonymous, held, state } from "../kit/state.js";

const batchLength = 16 << 10; // A node accepts names of this total length even if every character is escaped.

/** keysUnder returns the current names of the keys under prefix. */
export const keysUnder = async (prefix, signal) => await get(path("kv", prefix), { ...held(prefix), keys: true, stale: false, consistent: true }, signal) ?? [];

/** overwrites describes those of the keys that exist. It returns "" if there are none. */
export async function overwrites(keys, signal) {
  if (keys.length === 0) return "";
  let shared = keys[0];
  for (const key of keys) while (!key.startsWith(shared)) shared = shared.replace(/[^/]*\/?$/, "");
  const existing = new Set(await keysUnder(shared, signal));
  const found = keys.filter((key) => existing.has(key));
  return found.length > 0 ? `it overwrites ${plural(found.length, "key")}, such as ${found[0]}` : "";
}

function* batches(keys, extra) {
  for (let end = 0; end < keys.length;) {
    const start = end;
    for (let length = 0; length < batchLength && end < keys.length; end++) length += keys[end].length + extra;
    yield keys.slice(start, end);
  }
}

/**
 * exposes describes the first key that more clients can read after a copy between two prefixes, or returns "".
 * list returns the keys. foreign means that they were protected in another cluster.
 */
export async function exposes(from, to, list, signal, foreign = false) {
  if (!state.guarded || (from === to && !foreign)) return "";
  const reading = (Segment, Resource = "key") => ({ Access: "read", Resource, Segment });
  const ask = async (checks, accessor) => (await request("internal/acl/authorize", { method: "POST", query: { accessor }, body: JSON.stringify(checks), signal })).json();
  const copying = { ...reading(from, "key_prefix"), CopyTo: to };
  const mayEscape = !state.edge && (await ask([copying]))[0].ExposedTo; // An edge lacks the rules of other sites.
  const [{ Allow, Partly }] = await ask([reading(to, "key_prefix")], anonymous);
  if (!mayEscape && !Allow && !Partly) return "";
  for (const keys of batches(await list(), to.length + 16)) {
    const copies = keys.map((key) => to + key.slice(from.length));
    const [sources, targets] = [keys, copies].map((names) => names.map((name) => reading(name)));
    const [before, after, [, ...denied]] = await Promise.all([ask(sources, anonymous), ask(targets, anonymous), mayEscape ? ask([copying, ...sources]) : []]);
    for (const [i, key] of keys.entries()) {
      if (after[i].Allow && (foreign || !before[i].Allow)) return `${copies[i]} can then be read without a token`;
      if (denied[i]?.ExposedTo) return `the rules of ${denied[i].ExposedTo} deny access to ${key}, but allow reading ${copies[i]}`;
    }
  }
  return "";
}

/** review passes the hazards that the checks find to an objector. A failed check counts as a hazard. */
export async function review(object, checks, change) {
  const found = (await Promise.allSettled(checks)).map(({ value, reason }) => (reason ? `its effects could not be checked (${reason.code ?? reason.message})` : value));
  if (found.some(Boolean)) object(found.filter(Boolean).join("; "), change);
}
