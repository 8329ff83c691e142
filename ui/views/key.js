// The view of one key's value, in its current state or at a past revision.

import { copy } from "../actions/copy.js";
import { remove } from "../actions/delete.js";
import { get, getKey, path } from "../kit/api.js";
import { copyText } from "../kit/clipboard.js";
import { download, fill, h } from "../kit/dom.js";
import { author, lastPart, moment, number, parentOf, size } from "../kit/format.js";
import { button, crumbs, empty, facts, heading, keyTabs, linkButton, mirrored, notice, select, toast } from "../kit/parts.js";
import { go, link } from "../kit/route.js";
import { writeRights } from "../kit/state.js";
import { typeOf } from "../kit/types.js";
import { kinds, readValue } from "../kit/value.js";

export default function showKey({ root, key, query: { rev, as }, signal, live }) {
  let drawn;
  live("data", async () => {
    const record = await getKey(key, { rev }, signal);
    const revision = record?.ModifyIndex ?? 0;
    const version = `${revision} ${record?.Expires}`; // A renewal does not change the revision.
    if (version === drawn) return;
    const [[{ writable, mirror }], changes] = await Promise.all([
      writeRights(["key", key]),
      record && get(path("history", key), { limit: 1, to: revision }, signal).catch(() => null), // A new replica may not have the history yet.
    ]);
    const value = record && readValue(record);
    drawn = version;
    fill(root,
      heading(crumbs(key, rev), null,
        record && button("Download", () => download(lastPart(key), value.bytes)),
        writable && !rev && (record ? changers(record, value) : linkButton("Create key", link("edit", key), { kind: "primary", key: "e" }))),
      keyTabs(key, "key"),
      mirrored(mirror),
      rev && notice("info", `Showing this key as of revision ${number(rev)}.`, h("a", { href: link("key", key) }, "Show the current state")),
      record ? [about(record, typeOf(record.Flags, value.bytes), changes?.[0]), card(record, value)] : empty("Key not found", "If the key was deleted, its earlier values are on the History tab."));
  });

  function changers({ Key, ModifyIndex, Session }, { bytes }) {
    const entries = [{ Key, ModifyIndex, Bytes: bytes.length, Locked: Boolean(Session) }];
    const carry = (move) => async () => {
      const to = await copy(entries, { move });
      if (to) go(link("key", to));
    };
    return [
      button("Copy…", carry(false)),
      button("Move or rename…", carry(true)),
      button("Delete…", async () => await remove(entries) && go(link("keys", parentOf(key))), { kind: "danger", key: "Delete" }),
      linkButton("Edit value", link("edit", key), { kind: "primary", key: "e" }),
    ];
  }

  function card({ Value }, value) {
    const kind = value.possible.includes(as) ? as : value.likely;
    const content = h("div", value.show(kind));
    const onchange = ({ target }) => {
      history.replaceState(null, "", link("key", key, { rev, as: (as = target.value) }));
      fill(content, value.show(as));
    };
    const binary = value.text === null;
    const copyValue = async () => {
      await copyText(binary ? Value : value.text);
      toast(binary ? "Copied the value as Base64" : "Copied the value");
    };
    return h("div.card",
      h("div.strip", h("span.muted", size(value.bytes.length)),
        value.bytes.length > 0 && button(binary ? "Copy as Base64" : "Copy value", copyValue),
        select({ "aria-label": "Show as", onchange }, Object.fromEntries(value.possible.map((k) => [k, kinds[k]])), kind)),
      content);
  }
}

const about = (record, type, change) => facts({
  Type: type,
  Changed: change?.Time && moment(change.Time),
  Author: author(change?.Author),
  Address: change?.Author?.Address,
  Reason: change?.Author?.Reason,
  Revision: number(record.ModifyIndex),
  "Created at revision": number(record.CreateIndex),
  Flags: !type && record.Flags !== "0" && record.Flags,
  "Time to live": record.TTL,
  Expires: record.Expires && moment(record.Expires),
  Lock: record.Session && h("a", { href: link("locks", record.Key) }, "held by a session"),
});
