// The cluster's problems, in the words of /v1/conditions. The web UI makes no diagnosis of its own.

import { get } from "../kit/api.js";
import { h, render } from "../kit/dom.js";
import { moment, number } from "../kit/format.js";
import { notice, sentence } from "../kit/parts.js";
import { on, state } from "../kit/state.js";

const reloadEvery = 30_000; // milliseconds, because each request makes the leader ask the members about their edges
const [unfolded, mostShown] = [3, 100]; // conditions with one code
const tones = { critical: "bad", warning: "warn" };

function banner({ Code, Severity, Subject, Since, Summary, Cause, Remedy }) {
  const box = notice(tones[Severity] ?? "info", [h("bdi", Subject), `: ${Summary}.`],
    Cause && ["Cause: ", h("bdi", Cause), ". "], Since && ["Since ", moment(Since), "."], h("div", sentence(Remedy)));
  Object.assign(box.dataset, { code: Code, subject: Subject });
  return box;
}

const banners = (conditions) => [...Map.groupBy(conditions, (c) => c.Code).values()].map((run) => [
  run.slice(0, unfolded).map(banner),
  run.length > unfolded && h("details.folded",
    h("summary", `${number(run.length - unfolded)} more with the same problem`),
    h("div.stack", run.slice(unfolded, mostShown).map(banner), run.length > mostShown && h("p.muted", "Run holdfast doctor to see the others."))),
]);

/** loadHealth returns the response of /v1/conditions, or {error}. */
export const loadHealth = (signal) => get("conditions", { stale: false }, signal).catch((error) => ({ error }));

/** verdict renders a result of loadHealth. Only a complete, empty list means that the cluster is healthy. */
export function verdict(health) {
  if (!health) return h("p.muted", "Checking for problems…");
  const { error, Conditions, Partial, Node } = health;
  if (error) return notice("warn", "The cluster's health is unknown.", sentence(error.message));
  if (!Partial && !Conditions?.length) return notice("good", "The cluster is healthy.");
  return [banners(Conditions ?? []), Partial && notice("info", "The list of problems may be incomplete.", `${Node} did not get the leader's list, and reports only what it knows itself.`)];
}

/** showConditions shows the conditions whose code matches a pattern above a view, except at an edge, which would ask over the WAN. */
export function showConditions({ root, signal, live }, codes) {
  if (state.edge) return;
  const place = h("div.stack.conditions");
  let due = 0;
  root.before(place);
  on("administered", () => (due = 0), signal);
  live("pulse", async () => {
    if (Date.now() < due) return;
    const { Conditions } = await loadHealth(signal);
    due = Date.now() + reloadEvery;
    render(place, banners((Conditions ?? []).filter((c) => codes.test(c.Code))));
  });
}
