// State that all views share: the current user, the edit mode, and the status of the node's replica.

import { get, indexOf, read, request } from "./api.js";
import { pause } from "./dom.js";

const pulseEvery = 2000;
/** silentAfter is the staleness, in milliseconds, above which a replica is no longer shown as in sync. */
export const silentAfter = 3000;

export const state = {
  editing: false,
  guarded: false, // whether the node has ACLs enabled
  user: null, // the token's record, or null if not logged in
  node: "",
  site: "",
  revision: 0, // the replica's current revision
  changed: 0, // the last revision that changed a key
  staleness: 0, // in milliseconds; NaN if unknown
  freshAsOf: null,
  cutOff: false, // the replica is stale and the node has no contact with a leader
  failure: null, // the error of the last status poll
};

export const isOld = () => !(state.staleness <= silentAfter);

// There are two events: "pulse" fires after each status poll, and "data" fires when keys have changed.
const events = new EventTarget();
export const emit = (type) => events.dispatchEvent(new Event(type));
export const on = (type, listener, signal) => events.addEventListener(type, listener, { signal });

/** pulse polls the status of the node's replica and updates state. */
export async function pulse() {
  const before = state.failure ? 0 : state.changed;
  try {
    const reply = await read("kv/", { keys: true, limit: 1 }, AbortSignal.timeout(10_000));
    await reply.text();
    const header = (name) => reply.headers.get(`X-Holdfast-${name}`);
    Object.assign(state, {
      failure: null, node: header("Node"), site: header("Site"), revision: Number(header("Applied")), changed: indexOf(reply),
      staleness: Number(header("Staleness")), freshAsOf: header("Fresh-As-Of"),
    });
    state.cutOff = isOld() && (reply.headers.get("X-Consul-KnownLeader") !== "true" || reply.headers.get("X-Consul-LastContact") > silentAfter);
  } catch (error) {
    state.failure = error;
  }
  emit("pulse");
  if (!state.failure && state.changed !== before) emit("data");
}

/**
 * keepPulsing polls the status while the tab is visible. It avoids blocking queries, which would use up the six
 * connections per node that a browser shares among all tabs.
 */
export async function keepPulsing() {
  document.addEventListener("visibilitychange", pulse);
  for (;;) {
    await pause(pulseEvery);
    if (!document.hidden) await pulse();
  }
}

const anonymous = "00000000-0000-0000-0000-000000000002";

/** identify determines whether the node has ACLs enabled, and loads the record of this tab's token. */
export async function identify() {
  try {
    const user = await get("acl/token/self");
    Object.assign(state, { guarded: true, user: user.AccessorID === anonymous ? null : user });
  } catch (error) {
    Object.assign(state, { guarded: error.code !== "acl_disabled", user: null });
  }
}

/** authorize asks the node whether the token has each permission, given as [access, resource, name]. */
async function authorize(questions) {
  if (!state.guarded) return withoutTokens(questions);
  const body = JSON.stringify(questions.map(([Access, Resource, Segment]) => ({ Access, Resource, Segment })));
  const reply = await request("internal/acl/authorize", { method: "POST", body });
  return reply.json();
}

/**
 * withoutTokens implements authorize for a node without ACLs. Everything is allowed, but mirrored keys are still
 * read-only.
 */
async function withoutTokens(questions) {
  const writesKeys = ([access, resource]) => access === "write" && resource.startsWith("key");
  const mirrors = questions.some(writesKeys) ? await get("mirrors") : [];
  const owns = ([, resource, name], { Prefix, Except = [] }) =>
    (name.startsWith(Prefix) ? !Except.some((rest) => name.startsWith(Prefix + rest)) : resource === "key_prefix" && Prefix.startsWith(name));
  return questions.map((q) => ({ Allow: true, Mirror: writesKeys(q) && mirrors.find((m) => owns(q, m))?.ID }));
}

/**
 * mayRead checks one read permission. If the check fails, for example because the node does not accept the host name,
 * it returns true and leaves the decision to the read itself.
 */
export const mayRead = (resource, name) => authorize([["read", resource, name]]).then(([answer]) => answer.Allow, () => true);

/** writeRights returns {writable, mirror} for each [resource, name]. Nothing is writable while edit mode is off. */
export async function writeRights(...questions) {
  const answers = state.editing ? await authorize(questions.map((q) => ["write", ...q])) : questions.map(() => ({ Allow: false }));
  return answers.map(({ Allow, Mirror }) => ({ writable: Allow && !Mirror, mirror: Mirror }));
}

export const mayWrite = async (...questions) => (await writeRights(...questions)).map((right) => right.writable);
