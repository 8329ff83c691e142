// The banners of the cluster's conditions.

import { h, render } from "../kit/dom.js";
import { moment, number, plural } from "../kit/format.js";
import { tones } from "../kit/health.js";
import { advice, notice, sentence } from "../kit/parts.js";
import { state } from "../kit/state.js";

const [unfolded, mostShown] = [3, 100]; // conditions with one code

function banner({ Code, Severity, Subject, Since, Summary, Cause, Remedy }) {
  const box = notice(tones[Severity] ?? "info", [h("bdi", Subject), `: ${Summary}.`],
    Cause && ["Cause: ", h("bdi", Cause), ". "], Since && ["Since ", moment(Since), "."], h("div", advice(Remedy)));
  Object.assign(box.dataset, { code: Code, subject: Subject });
  return box;
}

const banners = (conditions) => [...Map.groupBy(conditions, (c) => c.Code).values()].map((run) => [
  run.slice(0, unfolded).map(banner),
  run.length > unfolded && h("details.folded",
    h("summary", `${number(run.length - unfolded)} more with the same problem`),
    h("div.stack", run.slice(unfolded, mostShown).map(banner), run.length > mostShown && h("p.muted", advice("Run holdfast doctor to see the others.")))),
]);

/** foldedOnAPhone shows only the worst condition on a narrow screen, which the others would fill. */
function foldedOnAPhone(conditions) {
  const [worst, ...others] = conditions;
  if (!others.length || !matchMedia("(width < 56rem)").matches) return banners(conditions);
  return [banner(worst), h("details.folded", h("summary", plural(others.length, "more problem")), h("div.stack", banners(others)))];
}

/** verdict renders state.health. Only a complete, empty list means that the cluster is healthy. */
export function verdict(health) {
  if (!health) return h("p.muted", "Checking for problems…");
  const { error, Conditions, Partial, Node } = health;
  if (error) return notice("warn", "The cluster's health is unknown.", sentence(error.message));
  if (!Partial && !Conditions?.length) return notice("good", "The cluster is healthy.");
  return [foldedOnAPhone(Conditions ?? []), Partial && notice("info", "The list of problems may be incomplete.", `${Node} did not get the leader's list, and reports only what it knows itself.`)];
}

/** showConditions shows the conditions whose code matches a pattern above a view. */
export function showConditions({ root, live }, codes) {
  const place = h("div.stack.conditions");
  root.before(place);
  live("health", () => render(place, banners(state.health?.Conditions?.filter((c) => codes.test(c.Code)) ?? [])));
}
