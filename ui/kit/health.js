// The cluster's problems, as /v1/conditions lists them. All views share one list. The web UI makes no diagnosis of its own.

import { get, token } from "./api.js";
import { emit, isOld, on, state } from "./state.js";

/** usualAge is the time between two requests, each of which makes the leader ask the members about their edges. */
const usualAge = 30_000;
/** ageAtEdge replaces it at an edge, whose link may be slow or metered. */
const ageAtEdge = 300_000;

let last = { time: 0, context: null, loaded: null };

/**
 * refreshHealth sets state.health to the response of /v1/conditions, or to {error}. It keeps a result that is younger
 * than maxAge milliseconds, unless the token or the node's connection has changed since.
 */
export function refreshHealth(maxAge) {
  const context = `${token.get()} ${isOld()} ${state.cutOff} ${Boolean(state.failure)}`;
  const { error } = state.health ?? {};
  if (error) maxAge = error.status === 403 ? Infinity : Math.min(maxAge, usualAge); // Each denied request would be logged.
  if (context === last.context && Date.now() - last.time < maxAge) return last.loaded;
  const mine = { time: Infinity, context }; // A request in flight is never too old.
  mine.loaded = get("conditions", { stale: false }, AbortSignal.timeout(30_000)).catch((error) => ({ error })).then((health) => {
    if (last !== mine) return;
    mine.time = Date.now();
    state.health = health;
    emit("health");
  });
  last = mine;
  return mine.loaded;
}

/** watchHealth keeps state.health up to date. */
export function watchHealth() {
  const refresh = () => refreshHealth(state.edge ? ageAtEdge : usualAge);
  on("pulse", refresh);
  on("administered", () => {
    last.context = null;
    refresh();
  });
  refresh();
}

/** problems returns the conditions that need an operator, the critical ones first. Notes are left out. */
export const problems = () => ["critical", "warning"].flatMap((severity) => state.health?.Conditions?.filter((c) => c.Severity === severity) ?? []);

export const tones = { critical: "bad", warning: "warn" };
