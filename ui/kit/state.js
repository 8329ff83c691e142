// What all views share: who looks, whether they edit, and how the node's copy does.

import { get, indexOf, read, request } from "./api.js";
import { pause } from "./dom.js";

const pulseEvery = 2000;
/** A copy older than so many milliseconds is no longer in step. */
export const silentAfter = 3000;

export const state = {
  editing: false,
  guarded: false, // the node asks for tokens
  user: null, // the token's record; null for nobody
  node: "",
  site: "",
  revision: 0, // of the whole copy
  changed: 0, // the last revision that changed a key
  staleness: 0, // in milliseconds; NaN is not known
  freshAsOf: null,
  cutOff: false, // the copy is old, and the node hears no leader
  failure: null, // of the last pulse
};

export const isOld = () => !(state.staleness <= silentAfter);

// Events: "pulse" after each look at the node, "data" when keys have changed.
const events = new EventTarget();
export const emit = (type) => events.dispatchEvent(new Event(type));
export const on = (type, listener, signal) => events.addEventListener(type, listener, { signal });

/** pulse asks the node how its copy does. */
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

/** keepPulsing polls: a browser has six connections for all its tabs of a node, and blocking queries would hold them. */
export async function keepPulsing() {
  document.addEventListener("visibilitychange", pulse);
  for (;;) {
    await pause(pulseEvery);
    if (!document.hidden) await pulse();
  }
}

const anonymous = "00000000-0000-0000-0000-000000000002";

/** identify finds out whether the node asks for tokens, and whose this tab has. */
export async function identify() {
  try {
    const user = await get("acl/token/self");
    Object.assign(state, { guarded: true, user: user.AccessorID === anonymous ? null : user });
  } catch (error) {
    Object.assign(state, { guarded: error.code !== "acl_disabled", user: null });
  }
}

/** authorize answers questions of the form [access, resource, name] by the node's own judgement of the token. */
async function authorize(questions) {
  if (!state.guarded) return withoutTokens(questions);
  const body = JSON.stringify(questions.map(([Access, Resource, Segment]) => ({ Access, Resource, Segment })));
  const reply = await request("internal/acl/authorize", { method: "POST", body });
  return reply.json();
}

/** withoutTokens answers for a node that judges nobody: only a mirror can be in the way. */
async function withoutTokens(questions) {
  const writesKeys = ([access, resource]) => access === "write" && resource.startsWith("key");
  const mirrors = questions.some(writesKeys) ? await get("mirrors") : [];
  const owns = ([, resource, name], { Prefix, Except = [] }) =>
    (name.startsWith(Prefix) ? !Except.some((rest) => name.startsWith(Prefix + rest)) : resource === "key_prefix" && Prefix.startsWith(name));
  return questions.map((q) => ({ Allow: true, Mirror: writesKeys(q) && mirrors.find((m) => owns(q, m))?.ID }));
}

/** mayRead asks one question. Where the node does not say, as at a host name it does not know, the read itself decides. */
export const mayRead = (resource, name) => authorize([["read", resource, name]]).then(([answer]) => answer.Allow, () => true);

/** writeRights answers questions of the form [resource, name] with {writable, mirror}; with no while the page is read-only. */
export async function writeRights(...questions) {
  const answers = state.editing ? await authorize(questions.map((q) => ["write", ...q])) : questions.map(() => ({ Allow: false }));
  return answers.map(({ Allow, Mirror }) => ({ writable: Allow && !Mirror, mirror: Mirror }));
}

export const mayWrite = async (...questions) => (await writeRights(...questions)).map((right) => right.writable);
