// Logging in and out.

import { request, token } from "../kit/api.js";
import { dialog } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { moment } from "../kit/format.js";
import { facts, field, input } from "../kit/parts.js";
import { draft } from "../kit/route.js";
import { state } from "../kit/state.js";

/** logIn shows the login dialog, and resolves to true if the user has logged in. */
export const logIn = () => dialog({
  title: "Log in",
  content: [
    field("Token", input({ name: "secret", type: "password", required: true, autofocus: true, pattern: "[ -~]+" })),
    h("p.muted", "Enter the secret of your ACL token. It is stored only until you close this tab, and never appears in links."),
  ],
  choices: [{
    label: "Log in",
    async run({ secret, signal }) {
      await request("acl/token/self", { query: { stale: true }, secret, signal });
      token.set(secret.trim());
      return true;
    },
  }],
});

export async function showAccount(mayLeave) {
  const { Description, AccessorID, Policies, Roles, Root, ExpirationTime } = state.user;
  const names = (links) => links?.map((link) => link.Name).join(", ");
  const out = await dialog({
    title: Description || "Your token",
    content: facts({ "Accessor ID": AccessorID, Policies: names(Policies), Roles: names(Roles), "Root prefix": Root, Expires: moment(ExpirationTime, "never") }),
    choices: [{ label: "Log out", risky: () => true, run: () => true }],
    cancel: "Close",
  });
  if (!out || !await mayLeave()) return;
  draft.unsaved = null;
  token.set("");
  location.reload();
}
