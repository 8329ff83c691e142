// The editor for an existing key (#/edit/KEY) or a new key in a folder (#/new/PREFIX).

import { save } from "../actions/save.js";
import { checkName, fromBase64, getKey } from "../kit/api.js";
import { compare, difference } from "../kit/diff.js";
import { fill, h, render } from "../kit/dom.js";
import { size } from "../kit/format.js";
import { indentJSON } from "../kit/json.js";
import { button, crumbs, empty, field, heading, input, linkButton, mirrored, notice, select, toast } from "../kit/parts.js";
import { draft, go, link } from "../kit/route.js";
import { state, writeRights } from "../kit/state.js";
import { numberedArea } from "../kit/textarea.js";
import { typeOf } from "../kit/types.js";
import { kinds, languageOf, problemOf, textOf, textPart } from "../kit/value.js";

const largestValue = 32 << 20; // the highest limit that a node can be configured with

/** withLineEnds restores each line's ending from the original, because a textarea converts all line endings to \n. */
function withLineEnds(text, original) {
  const anyEnd = /\r\n?|\n/g;
  const ends = original.match(anyEnd) ?? [];
  const usual = ends.find((end) => end !== "\r") ?? "\n";
  if (ends.every((end) => end === usual)) return text.replaceAll("\n", usual);
  const kept = [];
  let [read, replaced] = [0, 0]; // line positions in the original
  for (const { sign } of compare(original.split(anyEnd), text.split("\n"))) {
    if (sign === "=") replaced = read;
    if (sign !== "+") read++;
    if (sign !== "-") kept.push(replaced < read && ends[replaced++]);
  }
  let line = 0;
  return text.replaceAll("\n", () => kept[line++] || usual);
}

/** textBox returns the editor of a value. If the text is not edited, the editor returns the original bytes unchanged. */
function textBox(key) {
  const choice = select({ "aria-label": "Format", onchange: () => paint() }, { "": "Detect format", text: kinds.text, json: kinds.json, yaml: kinds.yaml });
  const language = () => choice.value || languageOf(key(), area.value);
  const { element, area, paint } = numberedArea("Value", language);
  let loaded;

  function indent() {
    const text = indentJSON(area.value);
    area.focus();
    if (text === area.value) return;
    area.select();
    // Unlike an assignment, insertText can be undone with Ctrl+Z. It is too slow for a long text.
    if (text.length > textPart || !document.execCommand("insertText", false, text)) area.value = text;
    area.setSelectionRange(0, 0);
    area.scrollTop = 0;
    paint();
  }

  return {
    element, choice, area, language, indent,
    edited: () => area.value !== loaded.text,
    load(bytes) {
      const text = textOf(bytes);
      const mark = text?.startsWith("\uFEFF") ? "\uFEFF" : "";
      const original = text?.slice(mark.length) ?? "";
      area.value = original;
      area.readOnly = text === null;
      area.placeholder = text === null ? `${size(bytes.length)} of binary data. Upload a file to replace the value.` : "";
      area.setSelectionRange(0, 0);
      loaded = { bytes, mark, original, text: area.value };
      paint();
    },
    bytes: () => (area.value === loaded.text ? loaded.bytes : new TextEncoder().encode(loaded.mark + withLineEnds(area.value, loaded.original))),
  };
}

async function warningFor(language, text) {
  try {
    const problem = await problemOf(language, text);
    return problem && notice("bad", `This is not valid ${kinds[language]}.`, problem);
  } catch (error) {
    return notice("warn", `The ${kinds[language]} could not be validated.`, error.message);
  }
}

export default async function showEditor({ root, view, key: named, signal, live }) {
  const isNew = view === "new";
  const back = link(isNew ? "keys" : "key", named);
  let [[{ writable, permitted, mirror }], base] = await Promise.all([writeRights(["key", named]), isNew ? null : getKey(named, {}, signal)]);
  signal.throwIfAborted();
  if (!writable) {
    const obstacle = permitted ? "The site's policy allows no changes here" : "Your token has no write permission here";
    fill(root, heading(crumbs(named)), mirrored(mirror) || empty(state.editing ? obstacle : "Turn on Edit to make changes", h("a", { href: back }, "Back to the read-only view")));
    return;
  }
  const nameInput = input({ placeholder: "name, or folder/name", required: isNew });
  const flagsInput = input({ value: base?.Flags ?? "0", pattern: "[0-9]{1,20}", required: true, inputmode: "numeric", size: 6 });
  const file = h("input", { type: "file", hidden: true, onchange: upload });
  const [news, theirChange] = [h("div", { role: "status" }), h("div")];
  const key = () => named + nameInput.value;
  const flags = () => (flagsInput.value === flagsInput.defaultValue ? undefined : flagsInput.value);
  const box = textBox(key);
  const type = base && typeOf(base.Flags, fromBase64(base.Value));
  let uploaded = false;

  async function upload() {
    const [chosen] = file.files;
    file.value = "";
    if (chosen.size > largestValue) return toast(notice("bad", `${chosen.name} is too large.`, `A value cannot be larger than ${size(largestValue)}.`));
    const bytes = new Uint8Array(await chosen.arrayBuffer());
    if (isNew) nameInput.value ||= chosen.name;
    uploaded = true;
    box.load(bytes);
  }

  async function review() {
    if (!nameInput.reportValidity() || !flagsInput.reportValidity()) return;
    if (base?.Key !== checkName(key())) base = null; // the name was changed after a conflict
    const warning = await warningFor(box.language(), box.area.value);
    const outcome = await save({ key: key(), base, bytes: box.bytes(), flags: flags(), warning });
    if (outcome?.done) {
      draft.unsaved = null;
      go(link("key", key()));
    } else if (outcome) {
      fill(news);
      fill(theirChange, h("section.card.scrolls.short", h("h2.strip", "Their change: copy the parts that you want to keep into your version"), difference(fromBase64(base?.Value), fromBase64(outcome.theirs?.Value))));
      base = outcome.theirs;
      const shown = flags() ?? base?.Flags ?? flagsInput.value;
      Object.assign(flagsInput, { defaultValue: base?.Flags ?? "0", value: shown });
    }
  }

  box.load(fromBase64(base?.Value));
  draft.unsaved = () => uploaded || box.edited() || Boolean(nameInput.value || flags());
  root.classList.add("fills");
  fill(root,
    heading(crumbs(named), null, linkButton("Cancel", back), button("Review and save", review, { kind: "primary", key: "Control+S" })),
    isNew && field("Name of the new key", nameInput),
    news, theirChange,
    h("div.card.grows", h("div.strip", type && h("span", `Type: ${type}`), h("label.muted", "Flags ", flagsInput),
      box.choice, button("Indent JSON", box.indent), button("Upload a file…", () => file.click()), file), box.element));
  (isNew ? nameInput : box.area).focus();

  if (isNew) return;
  live("data", async () => {
    const changed = (await getKey(named, {}, signal))?.ModifyIndex !== base?.ModifyIndex;
    render(news, changed && notice("warn", "This key has changed since you started editing.", "You will see all versions before anything is overwritten."));
  });
}
