// A client for the HTTP API of the node that served the UI. Reads use the node's own replica, so they work while it is
// cut off.

import { pause } from "./dom.js";

/** Refusal is the error for a failed request. Its status is 0 if there was no response. */
export class Refusal extends Error {
  constructor(status, { error, reason, message, hint, oldest, plan }) {
    super(message || `The node responded with status ${status}.`);
    Object.assign(this, { status, code: error, reason, hint, oldest, plan: error === "unconfirmed" ? plan : undefined });
  }
}

/** token stores the ACL token for the lifetime of the tab. The token never appears in a URL. */
export const token = {
  get: () => sessionStorage.getItem("holdfast-token") ?? "",
  set: (secret) => sessionStorage.setItem("holdfast-token", secret),
};

export const escapeKey = (key) => key.split("/").map(encodeURIComponent).join("/");

/** checkName returns key, or throws if the browser or the node would normalize it to a different key. */
export function checkName(key) {
  if (/^\/|(^|\/)\.\.?(\/|$)/.test(key)) throw new Error(`The name ${key} is invalid: it must not begin with a slash, or have . or .. as a path segment.`);
  return key;
}

export const path = (area, key) => `${area}/${escapeKey(checkName(key))}`;

export function queryText(query = {}) {
  const given = Object.entries(query).filter(([, value]) => value || value === 0);
  return given.length ? `?${new URLSearchParams(given)}` : "";
}

/** parse parses JSON, but keeps Flags as strings, because a JavaScript number cannot hold 64 bits. */
export const parse = (text) => JSON.parse(text.replace(/"Flags":(\d+)/g, '"Flags":"$1"'));

export const fromBase64 = (text) => {
  const binary = atob(text ?? "");
  return new Uint8Array(binary.length).map((_, i) => binary.charCodeAt(i));
};

export const indexOf = (reply) => Number(reply.headers.get("X-Consul-Index"));

/**
 * request sends a request and returns the response. It throws a Refusal for any error status, except for a missing key
 * or a failed transaction.
 */
export async function request(target, { query, headers, reason, secret = token.get(), ...options } = {}) {
  headers = new Headers({ Accept: "application/json", ...headers });
  if (secret) headers.set("X-Consul-Token", secret);
  if (reason) headers.set("X-Holdfast-Reason", String.fromCharCode(...new TextEncoder().encode(reason))); // Header values are byte strings.
  let reply;
  try {
    reply = await fetch(`../v1/${target}${queryText(query)}`, { ...options, headers, cache: "no-store" });
  } catch (error) {
    throw error.name === "AbortError" ? error : new Refusal(0, { message: "This node is not responding." });
  }
  if (reply.ok || (reply.status === 404 && indexOf(reply)) || (reply.status === 409 && target === "txn")) return reply;
  throw new Refusal(reply.status, { ...await reply.json().catch(() => ({})), oldest: Number(reply.headers.get("X-Holdfast-Oldest")) });
}

export const read = (target, query, signal) => request(target, { query: { stale: true, ...query }, signal });

/** body returns the parsed JSON of a response, or null for a 404. */
export const body = async (reply) => (reply.status === 404 ? null : parse(await reply.text()));

export const get = async (target, query, signal) => body(await read(target, query, signal));

export const getKey = async (key, query, signal) => (await get(path("kv", key), query, signal))?.[0] ?? null;

export const count = (prefix, query, signal) => get(path("kv", prefix), { ...query, count: true }, signal);

/**
 * lines yields arrays of complete lines as the response arrives. If the caller stops early, the request is canceled.
 */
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
    reader.cancel().catch(() => {}); // The stream has already failed.
  }
}

/** records yields the objects in an NDJSON response. */
export async function* records(reply) {
  for await (const some of lines(reply)) yield* some.map(parse);
}

/** search returns {matches, Scanned, More}, and calls progress with partial results of the same form. */
export async function search(prefix, query, signal, progress) {
  const matches = [];
  for await (const line of records(await read(path("search", prefix), query, signal))) {
    if (line.Key) matches.push(line);
    else if (line.Done) return { ...line, matches };
    else progress?.({ ...line, matches });
  }
  throw new Error("The response was interrupted.");
}

/** uncertain lists the codes of the errors after which a write may have been applied. */
export const uncertain = ["outcome_unknown", "request_cancelled", "peer_failed", "internal", "not_journaled"];
const repeatFor = 60_000;

/**
 * write retries a write until its outcome is known, for up to a minute. An idempotency key ensures that it is applied
 * at most once.
 */
export async function write(target, options) {
  const headers = { "Idempotency-Key": crypto.getRandomValues(new Uint32Array(4)).join("-") };
  const until = Date.now() + repeatFor;
  for (let mayHaveHappened = false; ; await pause(500, options.signal)) {
    try {
      return await request(target, { method: "PUT", ...options, headers });
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      if (error.code === "not_journaled") throw Object.assign(error, { outcome: "The write was applied." });
      const passes = error.status === 0 || error.status >= 500;
      mayHaveHappened ||= error.code ? uncertain.includes(error.code) : passes; // An error without a code is not from the node.
      if (!mayHaveHappened) throw Object.assign(error, { outcome: "Nothing was written." });
      if (!passes || Date.now() > until) throw Object.assign(error, { outcome: "The write may have been applied. Check before you try again." });
    }
  }
}

/**
 * transact runs the operations atomically. It returns the revision, and the errors of operations whose key has
 * changed. It throws for other errors.
 */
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
