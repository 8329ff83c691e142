// Saving and restoring snapshot files.

import { restoreSnapshot, saveSnapshot } from "../actions/snapshots.js";
import { intro, notAtEdge } from "../kit/admin.js";
import { fill, h } from "../kit/dom.js";
import { button } from "../kit/parts.js";
import { state, writeRights } from "../kit/state.js";

const task = (title, text, action) => h("div.card.task", h("h2", title), h("p", text), action && h("div", action));

export default async function showSnapshots({ root }) {
  if (state.edge) return fill(root, notAtEdge("snapshots"));
  const [{ permitted, writable }] = await writeRights(["acl"]);
  fill(root,
    intro([
      "A snapshot file contains all keys, sessions, tokens and settings at one revision, but no history.",
      state.guarded && !permitted && [" To save or restore one, you need a token with ", h("code", 'acl = "write"'), "."],
    ]),
    h("div.columns",
      task("Save", "Download a snapshot to this computer. The cluster keeps serving reads and writes meanwhile.",
        permitted && button("Save a snapshot…", saveSnapshot, { kind: "primary" })),
      task("Restore", "Replace the whole contents of the cluster with a snapshot file. You see which keys would change before you confirm.",
        writable && button("Restore a snapshot…", restoreSnapshot, { kind: "danger" }))));
}
