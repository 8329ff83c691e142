// Modal dialogs for confirmations and long-running operations.

import { fill, h } from "./dom.js";
import { button, failure, field, input, notice, toast } from "./parts.js";
import { pulse, state } from "./state.js";

/**
 * dialog shows content in a modal dialog. It resolves to the result of the chosen action, or to undefined if it is
 * canceled. Each choice is {label, kind, run}, and Enter selects the first. run receives the values of the named
 * controls in content, an abort signal, and a say function for reporting progress. If run fails, the dialog stays open
 * and keeps its input.
 */
export function dialog({ title, content, choices = [], cancel = "Cancel", wide = false, writes = false }) {
  const work = new AbortController();
  const progress = h("span.muted", { role: "status" });
  const trouble = h("div", { role: "alert" });
  const buttons = choices.map(({ label, kind = "primary" }) => h(`button.${kind}`, label));
  const box = h(`dialog.${wide ? "wide" : ""}`, { "aria-label": title }, h("form", { onsubmit },
    h("h2", title),
    h("div.content", writes && state.cutOff && cutOffWarning(), content),
    trouble,
    h("footer", progress, buttons, button(cancel, () => box.close()))));
  let result;
  let busy = false;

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
    setBusy(true);
    fill(trouble);
    try {
      result = await choices[buttons.indexOf(event.submitter)].run({ ...Object.fromEntries(new FormData(event.target)), signal: work.signal, say });
      box.close();
    } catch (error) {
      fill(trouble, failure(error));
    }
    clearInterval(clock);
    setBusy(false);
    if (writes) pulse();
  }

  document.body.append(box);
  box.showModal();
  return new Promise((resolve) => box.addEventListener("close", () => {
    if (busy && writes) toast(notice("warn", "Stopped.", "Changes that were already sent may still be applied."));
    work.abort();
    box.remove();
    resolve(result);
  }));
}

const cutOffWarning = () => notice("warn", `${state.node} is cut off from the leader.`, "This change will be rejected unless the node reconnects within a few seconds.");

export const reasonField = (value, autofocus = true) => field("Reason, kept in the history (optional)", input({ name: "reason", maxlength: 256, value, autofocus }));

/** typed returns a field that requires the user to type text, which prevents confirming out of habit. */
export function typed(text) {
  const oninput = ({ target }) => target.setCustomValidity(target.value.trim() === text ? "" : `Type ${text}`);
  return field(["To confirm, type ", h("code", text)], input({ name: "confirm", required: true, autofocus: true, oninput }));
}
