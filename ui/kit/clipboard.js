// Copying to the clipboard.

import { $, h } from "./dom.js";

/**
 * copyBySelection uses the older interface, which also works over plain HTTP. It sets the data in the copy event,
 * because copying from a field would change the line endings. Some browsers fire that event only if text is selected.
 */
function copyBySelection(text) {
  const decoy = ($("dialog[open]") ?? document.body).appendChild(h("span", "."));
  let copied = false;
  const oncopy = (event) => {
    event.clipboardData.setData("text/plain", text);
    event.preventDefault();
    copied = true;
  };
  addEventListener("copy", oncopy);
  getSelection().selectAllChildren(decoy);
  const allowed = document.execCommand("copy");
  removeEventListener("copy", oncopy);
  decoy.remove();
  return allowed && copied;
}

/** copyText puts text on the clipboard, or throws. Browsers allow it only shortly after a click or a key press. */
export async function copyText(text) {
  const copied = await navigator.clipboard?.writeText(text).then(() => true, () => false);
  if (!copied && !copyBySelection(text)) throw new Error("The browser did not allow copying. Select the text and copy it with the keyboard.");
}
