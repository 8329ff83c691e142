// State that all views share: the current user, the edit mode, and the status of the node's replica.

import { get, indexOf, read, request } from "./api.js";
import { pause } from "./dom.js";
import { describeEdge } from "./edge.js";
import { loadLimits, noLimits } from "./limits.js";

const pulseEvery = 2000;
const limitsEvery = 30_000;
/** silentAfter is the staleness, in milliseconds, above which a replica is no longer shown as in sync. */
export const silentAfter = 3000;
/** edgeSilentAfter replaces it on an edge, whose staleness reaches about 6 s while it is idle. */
const edgeSilentAfter = 10_000;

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
  edge: null, // the result of describeEdge, or null if the node is a member
  failure: null, // the error of the last status poll
  health: null, // see kit/health.js
  limits: noLimits, // see kit/limits.js; loaded only in edit mode
};

const ownLimit = () => (state.edge ? edgeSilentAfter : silentAfter);

export const isOld = () => !(state.staleness <= ownLimit());

/** holdsAll reports whether the node is known to hold every key that begins with prefix. */
export const holdsAll = (prefix) => !state.edge || Boolean(state.edge.subset?.some((part) => prefix.startsWith(part)));

/** holdsNone reports whether the node is known to hold no key that begins with prefix. */
const holdsNone = (prefix) => Boolean(prefix && state.edge?.subset?.every((part) => !prefix.startsWith(part) && !part.startsWith(prefix)));

/**
 * held returns the parameter that limits a listing to an edge's keys. It is left out for a prefix outside the subset,
 * so that the edge explains why it has no keys instead of returning an empty list.
 */
export const held = (prefix) => ({ held: Boolean(state.edge) && !holdsNone(prefix) });

// "pulse" fires after each status poll, "data" when keys have changed, "subset" when an edge has begun to hold other
// prefixes, and "administered" when the user has changed a token, a quota or the like. "health" and "limits" fire when
// those parts of the state have been loaded.
const events = new EventTarget();
export const emit = (type) => events.dispatchEvent(new Event(type));
export const on = (type, listener, signal) => events.addEventListener(type, listener, { signal });

let identified; // the promise of the last call of identify
let maySeeStatus; // the promise of the token's permission to read an edge's status
let limits = { due: 0 }; // the last request for state.limits

async function loadEdge(node, site, signal) {
  await identified;
  maySeeStatus ??= mayRead("agent", node);
  return describeEdge({ ...state, site }, await maySeeStatus, signal);
}

/** pulse polls the status of the node's replica and updates state. */
export async function pulse() {
  const before = state.failure ? 0 : state.changed;
  let resized = false;
  try {
    const signal = AbortSignal.timeout(10_000);
    const reply = await read("kv/", { keys: true, limit: 1, held: true }, signal);
    await reply.text();
    const header = (name) => reply.headers.get(`X-Holdfast-${name}`);
    const edge = header("Held") && await loadEdge(header("Node"), header("Site"), signal);
    resized = Boolean(state.edge) && JSON.stringify(state.edge.subset) !== JSON.stringify(edge?.subset);
    Object.assign(state, {
      edge, failure: null, node: header("Node"), site: header("Site"), revision: Number(header("Applied")), changed: indexOf(reply),
      staleness: Number(header("Staleness")), freshAsOf: header("Fresh-As-Of"),
    });
    state.cutOff = isOld() && (reply.headers.get("X-Consul-KnownLeader") !== "true" || reply.headers.get("X-Consul-LastContact") > ownLimit());
  } catch (error) {
    state.failure = error;
  }
  emit("pulse");
  if (resized) limits = { due: 0 };
  if (resized) emit("subset");
  if (!state.failure && (resized || state.changed !== before)) emit("data");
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
export function identify() {
  identified = get("acl/token/self")
    .then((user) => ({ guarded: true, user: user.AccessorID === anonymous ? null : user }))
    .catch((error) => ({ guarded: error.code !== "acl_disabled", user: null }))
    .then((found) => {
      Object.assign(state, found);
      maySeeStatus = null;
      limits = { due: 0 };
    });
  return identified;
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
  const mirrors = questions.some(writesKeys) && !state.edge ? await get("mirrors") : []; // An edge cannot list them.
  const owns = ([, resource, name], { Prefix, Except = [] }) =>
    (name.startsWith(Prefix) ? !Except.some((rest) => name.startsWith(Prefix + rest)) : resource === "key_prefix" && Prefix.startsWith(name));
  return questions.map((q) => ({ Allow: true, Mirror: writesKeys(q) && mirrors.find((m) => owns(q, m))?.ID }));
}

/**
 * mayRead checks one read permission. If the check fails, for example because the node does not accept the host name,
 * it returns true and leaves the decision to the read itself.
 */
export const mayRead = (resource, name) => authorize([["read", resource, name]]).then(([answer]) => answer.Allow, () => true);

/**
 * sightOf tells whether a list or a count can be incomplete, because the node leaves out what the token may not read.
 * It returns "all" if the token is known to have read permission for the resource, and otherwise "some", or "anonymous"
 * if the user has not logged in.
 */
export async function sightOf(resource, name) {
  if (await authorize([["read", resource, name]]).then(([answer]) => answer.Allow, () => false)) return "all";
  return state.user ? "some" : "anonymous";
}

/** readable is the qualifier that follows a count, for each result of sightOf. */
export const readable = { all: "", some: " that your token can read", anonymous: " that you can read without logging in" };

/** refreshLimits updates state.limits. If they cannot be loaded, the leader still enforces them. */
export function refreshLimits() {
  if (Date.now() < limits.due || (state.guarded && !state.user)) return limits.loaded;
  const loaded = loadLimits(state, () => mayRead("agent", state.node)).catch(() => state.limits).then((found) => {
    state.limits = found;
    emit("limits");
  });
  limits = { loaded, due: Date.now() + limitsEvery };
  return loaded;
}

/** administers reports whether the leader accepts changes of settings, tokens, jobs and members from this node. */
export const administers = () => !state.edge && !state.limits.prefixes && !state.limits.learnerCertificate;

/** nodeMayWrite reports whether a change can be made through this node. An edge cannot change a folder that it shows only in part. */
function nodeMayWrite([resource, name]) {
  const { prefixes, foreignNodes } = state.limits;
  if (resource === "agent") return true;
  if (resource === "acl" || resource === "operator") return administers();
  if (resource === "session") return !prefixes || (prefixes.length > 0 && !foreignNodes.includes(name));
  if (resource === "key_prefix" && state.edge?.subset && !holdsAll(name)) return false;
  return !prefixes || prefixes.some((prefix) => `${state.user?.Root ?? ""}${name}`.startsWith(prefix));
}

/**
 * writeRights returns {writable, permitted, mirror} for each [resource, name]. permitted considers
 * only the token, and writable also the node. Both are false while edit mode is off.
 */
export async function writeRights(...questions) {
  if (!state.editing) return questions.map(() => ({ writable: false, permitted: false }));
  const [answers] = await Promise.all([authorize(questions.map((q) => ["write", ...q])), refreshLimits()]);
  return answers.map(({ Allow, Mirror }, i) => ({ writable: Allow && !Mirror && nodeMayWrite(questions[i]), permitted: Allow, mirror: Mirror }));
}

export const mayWrite = async (...questions) => (await writeRights(...questions)).map((right) => right.writable);
