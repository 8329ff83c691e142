// The HTTP API of the node that served the page. Reads are of its own copy, so that they work when it is cut off.

import { pause } from "./dom.js";

/** Refusal is an answer of the node that is no success, or the lack of an answer (status 0). */
export class Refusal extends Error {
  constructor(status, { error, message, hint, oldest }) {
    super(message || `The node answered ${status}.`);
    Object.assign(this, { status, code: error, hint, oldest });
  }
}

/** The token is kept for as long as the tab is open, and is never part of a link. */
export const token = {
  get: () => sessionStorage.getItem("holdfast-token") ?? "",
  set: (secret) => sessionStorage.setItem("holdfast-token", secret),
};

export const escapeKey = (key) => key.split("/").map(encodeURIComponent).join("/");

/** checkName refuses names that the browser or the node would take for those of other keys. */
export function checkName(key) {
  if (/^\/|(^|\/)\.\.?(\/|$)/.test(key)) throw new Error(`The name ${key} begins with a slash, or has . or .. as a part.`);
  return key;
}

export const path = (area, key) => `${area}/${escapeKey(checkName(key))}`;

export function queryText(query = {}) {
  const given = Object.entries(query).filter(([, value]) => value || value === 0);
  return given.length ? `?${new URLSearchParams(given)}` : "";
}

/** parse reads JSON. Flags have 64 bits, more than a number of JavaScript, and stay text. */
export const parse = (text) => JSON.parse(text.replace(/"Flags":(\d+)/g, '"Flags":"$1"'));

export const fromBase64 = (text) => {
  const binary = atob(text ?? "");
  return new Uint8Array(binary.length).map((_, i) => binary.charCodeAt(i));
};

export const indexOf = (reply) => Number(reply.headers.get("X-Consul-Index"));

/** request gives the reply, also that for a missing key or a failed transaction; else it throws a Refusal. */
export async function request(target, { query, headers, reason, secret = token.get(), ...options } = {}) {
  headers = new Headers({ Accept: "application/json", ...headers });
  if (secret) headers.set("X-Consul-Token", secret);
  if (reason) headers.set("X-Holdfast-Reason", String.fromCharCode(...new TextEncoder().encode(reason))); // headers are bytes
  let reply;
  try {
    reply = await fetch(`../v1/${target}${queryText(query)}`, { ...options, headers, cache: "no-store" });
  } catch (error) {
    throw error.name === "AbortError" ? error : new Refusal(0, { message: "This node does not answer." });
  }
  if (reply.ok || (reply.status === 404 && indexOf(reply)) || (reply.status === 409 && target === "txn")) return reply;
  throw new Refusal(reply.status, { ...await reply.json().catch(() => ({})), oldest: Number(reply.headers.get("X-Holdfast-Oldest")) });
}

export const read = (target, query, signal) => request(target, { query: { stale: true, ...query }, signal });

/** body is the JSON of a reply; null for what does not exist. */
export const body = async (reply) => (reply.status === 404 ? null : parse(await reply.text()));

export const get = async (target, query, signal) => body(await read(target, query, signal));

export const getKey = async (key, query, signal) => (await get(path("kv", key), query, signal))?.[0] ?? null;

export const count = (prefix, query, signal) => get(path("kv", prefix), { ...query, count: true }, signal);

/** lines yields the whole lines of a reply as they arrive, some at a time. Who leaves early hangs up. */
export async function* lines(reply) {
  const reader = reply.body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (let rest = "", piece; !(piece = await reader.read()).done;) {
      const found = piece.value.split("\n");
      found[0] = rest + found[0];
      rest = found.pop();
      yield found.filter(Boolean);
    }
  } finally {
    reader.cancel().catch(() => {}); // it has failed already
  }
}

/** records yields the objects of a reply that has one on each line. */
export async function* records(reply) {
  for await (const some of lines(reply)) yield* some.map(parse);
}

/** search gives {matches, Scanned, More}, and tells progress the same on the way. */
export async function search(prefix, query, signal, progress) {
  const matches = [];
  for await (const line of records(await read(path("search", prefix), query, signal))) {
    if (line.Key) matches.push(line);
    else if (line.Done) return { ...line, matches };
    else progress?.({ ...line, matches });
  }
  throw new Error("The answer broke off.");
}

const uncertain = ["outcome_unknown", "request_cancelled", "peer_failed", "internal"];
const repeatFor = 60_000;

/** write sends a write until its outcome is known. By its idempotency key it happens once at most. */
export async function write(target, options) {
  const headers = { "Idempotency-Key": crypto.getRandomValues(new Uint32Array(4)).join("-") };
  const until = Date.now() + repeatFor;
  for (let mayHaveHappened = false; ; await pause(500, options.signal)) {
    try {
      return await request(target, { method: "PUT", ...options, headers });
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      const passes = error.status === 0 || error.status >= 500;
      mayHaveHappened ||= error.code ? uncertain.includes(error.code) : passes; // without a code it is not the node that speaks
      if (!mayHaveHappened) throw Object.assign(error, { outcome: "This write did not happen." });
      if (!passes || Date.now() > until) throw Object.assign(error, { outcome: "It may have been written: look before you try again." });
    }
  }
}

/** transact carries out operations, all or none. It gives the revision, and errors for those whose key has changed. */
export async function transact(operations, options) {
  operations.forEach((op) => checkName(op.Key));
  const text = JSON.stringify(operations.map((KV) => ({ KV }))).replace(/"Flags":"(\d+)"/g, '"Flags":$1');
  const reply = await write("txn", { ...options, body: text });
  const answer = await body(reply);
  if (!reply.ok && !answer.Errors) throw new Refusal(reply.status, answer);
  const other = answer.Errors?.find((error) => !error.What.endsWith("index is stale"));
  if (other) throw new Error(other.What);
  return { revision: indexOf(reply), errors: answer.Errors ?? [] };
}
