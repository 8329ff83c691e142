// Pausing, resuming, approving, rolling back and deleting rollouts.

import { rowButton } from "../kit/admin.js";
import { get, path } from "../kit/api.js";
import { dialog } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { toast } from "../kit/parts.js";
import { go, link } from "../kit/route.js";
import { send } from "./records.js";

export const isOver = ({ State }) => State === "complete" || State === "rolled-back";

/** rolloutActions renders a button for each action that the rollout's state allows. */
export function rolloutActions(r) {
  const target = path("rollouts", r.ID);
  const is = (...states) => states.includes(r.State);
  const restored = is("rolled-back") && !r.Inexact;
  const control = (action) => ({ force, signal }) => send("PUT", `${target}/${action}`, { query: { force: Boolean(force) }, signal });
  const offer = (label, run, text, { kind, option } = {}) => rowButton(label, r.ID, () => dialog({
    title: `${label} the rollout ${r.ID}?`, content: [h("p", text), option], choices: [{ label, kind, run }], writes: true,
  }), kind);

  async function approve({ signal }) {
    const now = await get(target, { stale: false }, signal);
    if (now.Wave !== r.Wave || now.Created !== r.Created) throw new Error("The rollout has advanced since you opened this dialog. Review it before you approve.");
    await control("approve")({ signal });
  }

  async function remove({ signal }) {
    await send("DELETE", target, { signal });
    setTimeout(() => go(link("rollouts"))); // after the dialog has closed
    toast("Deleted the rollout");
  }

  return [
    is("awaiting-approval") && offer("Approve", approve, "The sites of the next wave get the new version.", { kind: "primary" }),
    is("running", "awaiting-approval") && offer("Pause", control("pause"), "No further site gets the new version. A failure still rolls it back."),
    is("paused") && offer("Resume", control("resume"), "The rollout continues with its current wave."),
    !restored && offer("Roll back", control("rollback"), "All sites that have the new version get their previous version at once. The rollout cannot be resumed.", {
      kind: "danger", option: h("label", h("input", { type: "checkbox", name: "force" }), " Also overwrite keys that have been changed since"),
    }),
    isOver(r) && offer("Delete", remove, ["The sites keep their keys.", is("complete") && " You can no longer roll back, and new sites no longer get this version."], { kind: "danger" }),
  ];
}
