// Keyboard shortcuts. A control declares its shortcut in aria-keyshortcuts. The arrow keys move between elements of
// the class "item".

import { dialog } from "./dialog.js";
import { $, h } from "./dom.js";

const shortcuts = [
  ["/", "Search in this folder"],
  ["↑ ↓", "Move in a list, or in the tree"],
  ["→ ←", "Expand or collapse a folder in the tree"],
  ["Enter", "Open"],
  ["t", "Go to the tree"],
  ["u", "Up one folder"],
  ["x", "Select the row"],
  ["1 2 3 4 5 6 7", "Data, changes, cluster, locks, jobs, admin, rollouts"],
  ["w", "Turn editing on or off"],
  ["n e", "New key; edit the value"],
  ["v h", "Value; history"],
  ["Delete", "Delete the key or the selection"],
  ["Ctrl+S", "Review and save"],
  ["Esc", "Close a dialog, leave a field"],
  ["?", "Show this list"],
];

export const listKeys = () => dialog({
  title: "Keyboard shortcuts",
  cancel: "Close",
  content: h("dl.shortcuts", shortcuts.map(([keys, effect]) => [h("dt", keys.split(" ").map((key) => h("kbd", key))), h("dd", effect)])),
});

function neighbour(from, by) {
  const items = [...(from.closest("#tree") ?? $("main")).querySelectorAll(".item")];
  return items[items.indexOf(from.closest("tr, li")?.querySelector(".item")) + by];
}

/** effectOf maps a key press to the element that should be focused or clicked. */
function effectOf({ key, target, ctrlKey, metaKey }) {
  const named = (shortcut) => $(`[aria-keyshortcuts="${CSS.escape(shortcut)}"]:not([hidden])`);
  const toggle = (open) => target.closest(".branch")?.querySelector(`[aria-expanded=${open}]`);
  if (ctrlKey || metaKey) return { click: named(`Control+${key.toUpperCase()}`) };
  if (target.matches("textarea, select, input:not([type=checkbox])")) return { focus: key === "Escape" && $("main") };
  switch (key) {
    case "/": return { focus: $("main [type=search]") ?? $("#search input") };
    case "t": return { focus: $("#tree [aria-current]") ?? $("#tree .item") };
    case "u": return { click: $("h1 a:last-of-type") };
    case "x": return { click: target.closest("tr")?.querySelector("[type=checkbox]") };
    case "ArrowDown": return { focus: neighbour(target, 1) };
    case "ArrowUp": return { focus: neighbour(target, -1) };
    case "ArrowRight": return { click: toggle(false) };
    case "ArrowLeft": return toggle(true) ? { click: toggle(true) } : { focus: target.closest("#tree ul")?.closest("li")?.querySelector(".item") };
    default: return { click: named(key) };
  }
}

export function onKey(event) {
  if (!event.key || event.altKey || $("dialog[open]")) return;
  const { focus, click } = effectOf(event);
  if (focus) focus.focus();
  if (click) click.click();
  if (focus || click) event.preventDefault();
}
