// The effects that the node finds in a change. A dialog shows them, and the user accepts them by submitting it.

import { request } from "./api.js";
import { h } from "./dom.js";
import { notice } from "./parts.js";
import { state } from "./state.js";

const maxExamples = 3;

/** shownPlans maps the signal of a dialog to the plan that it shows for its current input. */
export const shownPlans = new WeakMap();

const kindsOf = (plan) => [...new Set(plan?.Effects.map((effect) => effect.Kind))];

/**
 * review returns the allow parameter for a change: the kinds of the effects that the dialog of signal shows. The node
 * refuses any other effect with an error that has a plan, which the dialog then shows.
 *
 * A change of several requests passes its whole plan, so that it gets the same error before the first request.
 */
export function review(signal, plan) {
  const shown = shownPlans.get(signal);
  const allowed = kindsOf(shown);
  if (kindsOf(plan).some((kind) => !allowed.includes(kind)) || (plan?.Unchecked && !shown?.Unchecked)) {
    throw Object.assign(new Error("The effects of this change are not accepted"), { plan, outcome: "Nothing was written." });
  }
  return allowed.join() || "none";
}

/** extend adds the other kinds of effects in shown to a plan, which may concern only one request of a change. */
export const extend = (shown, plan) => ({ ...shown, ...plan, Effects: [...shown?.Effects.filter(({ Kind }) => !kindsOf(plan).includes(Kind)) ?? [], ...plan.Effects] });

/** dryRun returns the plan of a request, without making its change. json is a request body to encode. */
export const dryRun = async (method, target, { json, ...options } = {}) => (await request(`plan/${target}`, { method, body: JSON.stringify(json), ...options })).json();

/** foresee is dryRun for a dialog that is about to open. It may return null, because the change itself is checked too. */
export const foresee = async (...args) => (state.cutOff ? null : dryRun(...args).catch(() => null));

/** dryRunAll returns one plan for a request with each of the bodies. It merges effects as command.Plan does. */
export async function dryRunAll(method, target, bodies, signal) {
  const plan = { Effects: [] };
  for (const json of bodies) {
    const part = await dryRun(method, target, { json, signal });
    plan.Unchecked ??= part.Unchecked;
    for (const { Kind, Summary, Count = 0, Examples = [] } of part.Effects) {
      const sum = plan.Effects.find((effect) => effect.Kind === Kind && effect.Summary === Summary);
      if (sum) Object.assign(sum, { Count: sum.Count + Count, Examples: [...sum.Examples, ...Examples].slice(0, maxExamples) });
      else plan.Effects.push({ Kind, Summary, Count, Examples });
    }
  }
  return plan;
}

/** describe returns the same line as command.Effect.String. */
function describe({ Kind, Summary, Count = 0, Examples = [] }) {
  const more = Count - Examples.length;
  const detail = Examples.length > 0 ? `${Examples.join(", ")}${more > 0 ? ` and ${more} more` : ""}` : more > 0 && `${more} in all`;
  return `${Kind}: ${Summary}${detail ? ` (${detail})` : ""}`;
}

/** planNotice renders a plan. label names the button that accepts it. */
export const planNotice = ({ Effects, Unchecked }, label, outcome) => notice("warn", "Review the effects of this change.",
  h("ul", Effects.map((effect) => h("li", { "data-effect": effect.Kind }, describe(effect))), Unchecked && h("li", `Not all effects could be checked: ${Unchecked}`)),
  outcome, ` To accept them, choose ${label}.`);
