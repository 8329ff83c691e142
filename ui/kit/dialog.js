// Modal dialogs for confirmations and long-running operations.

import { fill, h } from "./dom.js";
import { extend, planNotice, shownPlans } from "./effects.js";
import { button, failure, field, input, notice, toast } from "./parts.js";
import { pulse, state } from "./state.js";

/**
 * dialog shows content in a modal dialog. It resolves to the result of the chosen action, or to undefined if it is
 * canceled. Each choice is {label, kind, run}, and Enter selects the first. run receives the values of the named
 * controls in content, an abort signal, and a say function for reporting progress. If run fails, the dialog stays open
 * and keeps its input.
 *
 * Enter does not select a first choice that is dangerous, unless the user has typed a confirmation: the user has to
 * press its button. A choice is dangerous if its kind is "danger", or if its optional function risky returns true for
 * the values of the controls.
 *
 * The dialog shows the effects in plan, or in the plan of an error from run, until the user edits the change. They make
 * the first choice dangerous.
 */
export function dialog({ title, content, plan, choices = [], cancel = "Cancel", wide = false, writes = false }) {
  const work = new AbortController();
  const progress = h("span.muted", { role: "status" });
  const trouble = h("div", { role: "alert" });
  const effects = h("div.effects", { role: "alert" });
  const buttons = choices.map(({ label, kind = "primary" }) => h(`button.${kind}`, { onclick: ignoreDoubleClick }, label));
  const dismiss = button(cancel, () => box.close());
  const box = h(`dialog.${wide ? "wide" : ""}`, { "aria-label": title }, h("form", { onsubmit, onkeypress, oninput },
    h("h2", title),
    h("div.content", writes && state.cutOff && cutOffWarning(), content, plan?.Notes?.map((note) => h("p", `Note: ${note}.`))),
    effects,
    trouble,
    h("footer", progress, buttons, dismiss)));
  let result;
  let busy = false;
  let edited = false; // since the last submission

  const values = () => Object.fromEntries(new FormData(box.firstChild));
  const dangerous = () => !("confirm" in values()) && Boolean(shownPlans.get(work.signal) || choices[0]?.kind === "danger" || choices[0]?.risky?.(values()));

  /** onkeypress holds back the event with which Enter in a field submits the form. */
  function onkeypress(event) {
    if (event.key !== "Enter" || !event.target.matches("input:not([type=file]), select") || !dangerous()) return;
    event.preventDefault();
    if (!busy) fill(progress, `To continue, choose ${choices[0].label}.`);
  }

  function showPlan(found, outcome) {
    const shown = found?.Effects.length > 0 || found?.Unchecked ? found : null;
    shownPlans.set(work.signal, shown);
    fill(effects, shown && planNotice(shown, choices[0].label, outcome));
  }

  function oninput({ target }) {
    if (["confirm", "reason"].includes(target.name)) return;
    edited = true;
    showPlan(null);
  }

  function setBusy(now) {
    busy = now;
    buttons.forEach((b) => b.setAttribute("aria-disabled", String(busy)));
    fill(progress, busy && "Working…");
  }

  async function onsubmit(event) {
    event.preventDefault();
    if (busy) return;
    const began = Date.now();
    const clock = setInterval(() => fill(progress, `Waiting for the cluster, ${Math.round((Date.now() - began) / 1000)} s…`), 1000);
    const say = (text) => {
      clearInterval(clock);
      fill(progress, text);
    };
    edited = false;
    setBusy(true);
    fill(trouble);
    try {
      result = await choices[buttons.indexOf(event.submitter)].run({ ...values(), signal: work.signal, say });
      box.close();
    } catch (error) {
      if (error.plan && !edited) {
        showPlan(extend(shownPlans.get(work.signal), error.plan), error.outcome);
        dismiss.focus();
      } else {
        fill(trouble, failure(error));
      }
    }
    clearInterval(clock);
    setBusy(false);
    if (writes) pulse();
  }

  showPlan(plan);
  dismiss.autofocus = dangerous(); // A field with autofocus comes earlier, and takes precedence.
  document.body.append(box);
  box.showModal();
  return new Promise((resolve) => box.addEventListener("close", () => {
    if (busy && writes) toast(notice("warn", "Stopped.", "Changes that were already sent may still be applied."));
    work.abort();
    box.remove();
    resolve(result);
  }));
}

/** ignoreDoubleClick keeps the second click from accepting the effects that the first has brought up. */
const ignoreDoubleClick = (event) => event.detail < 2;

const cutOffWarning = () => notice("warn", `${state.node} is cut off from the leader.`, "This change will be rejected unless the node reconnects within a few seconds.");

export const reasonField = (value, autofocus = true) => field("Reason, kept in the history (optional)", input({ name: "reason", maxlength: 256, value, autofocus }));

/** typed returns a field that requires the user to type text, which prevents confirming out of habit. */
export function typed(text) {
  const oninput = ({ target }) => target.setCustomValidity(target.value.trim() === text ? "" : `Type ${text}`);
  return field(["To confirm, type ", h("code", text)], input({ name: "confirm", required: true, autofocus: true, oninput }));
}
