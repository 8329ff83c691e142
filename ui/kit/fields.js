// Fields of the forms that edit a record. A field is {node, read}, where read returns the properties that it sets.

import { h } from "./dom.js";
import { field, input, select } from "./parts.js";

const filterAbove = 8; // choices
const units = ["B", "KiB", "MiB", "GiB", "TiB"];

/** labeled renders a control with its label and an optional hint. */
export function labeled(label, control, hint) {
  const node = field(label, control);
  if (hint) node.append(h("small", hint));
  return node;
}

export function textField(record, property, label, { hint, ...attributes } = {}) {
  const control = input({ value: record[property], ...attributes });
  return { node: labeled(label, control, hint), control, read: () => ({ [property]: control.value }) };
}

export function areaField(record, property, label, { hint, ...attributes } = {}) {
  const control = h("textarea.boxed", { rows: 2, spellcheck: "false", autocapitalize: "off", ...attributes });
  control.value = record[property] ?? "";
  return { node: labeled(label, control, hint), control, read: () => ({ [property]: control.value }) };
}

/** linesField edits a list with one entry per line. It keeps spaces, because they are significant in a key prefix. */
export function linesField(record, property, label, options) {
  const { node, control } = areaField({ [property]: record[property]?.join("\n") }, property, label, options);
  return { node, control, read: () => ({ [property]: control.value.split("\n").filter((line) => line.trim()) }) };
}

/** wordsField edits a list whose entries are separated by commas or spaces. */
export function wordsField(record, property, label, options) {
  const { node, control } = textField({ [property]: record[property]?.join(", ") }, property, label, options);
  return { node, control, read: () => ({ [property]: control.value.split(/[\s,]+/).filter(Boolean) }) };
}

/** limitField edits a number for which 0 means no limit. */
export function limitField(record, property, label, options) {
  const attributes = { type: "number", min: 0, max: Number.MAX_SAFE_INTEGER, placeholder: "no limit", ...options };
  const { node, control } = textField({ [property]: record[property] || "" }, property, label, attributes);
  return { node, control, read: () => ({ [property]: Number(control.value) }) };
}

/** sizeField is like limitField, but accepts a size with a unit, such as 100 MiB. */
export function sizeField(record, property, label, options) {
  const bytes = record[property];
  const exact = units.findLastIndex((_, i) => bytes % 1024 ** i === 0);
  const { node, control } = textField({ [property]: bytes ? `${bytes / 1024 ** exact} ${units[exact]}` : "" }, property, label, { placeholder: "no limit", ...options });
  function read() {
    const [, amount, unit] = (control.value.trim() || "0").match(/^(\d+(?:\.\d+)?) *([a-z]*)$/i) ?? [];
    const power = units.findIndex((known) => known.toLowerCase() === (unit || "B").toLowerCase());
    const size = Math.ceil(amount * 1024 ** power);
    if (power < 0 || !Number.isSafeInteger(size)) throw new Error(`${label}: enter a number with one of the units ${units.join(", ")}, such as 100 MiB`);
    return { [property]: size };
  }
  return { node, control, read };
}

export function choiceField(record, property, label, choices, onchange) {
  const control = select({ onchange }, choices, record[property]);
  return { node: labeled(label, control), control, read: () => ({ [property]: control.value }) };
}

export function flagField(property, label) {
  const control = h("input", { type: "checkbox" });
  return { node: h("label", control, " ", label), control, read: () => ({ [property]: control.checked }) };
}

/** linksField chooses among policies or roles. The record's current links come first. */
export function linksField(record, property, available) {
  const current = new Set(record[property]?.map((link) => link.ID));
  const choices = [...record[property] ?? [], ...available.filter(({ ID }) => !current.has(ID))].map(({ ID, Name }) => {
    const box = h("input", { type: "checkbox", checked: current.has(ID) });
    return { ID, Name, box, node: h("label", box, h("span", Name)) };
  });
  const what = property.toLowerCase();
  const oninput = ({ target }) => choices.forEach(({ Name, box, node }) => {
    node.hidden = !box.checked && !Name.toLowerCase().includes(target.value.trim().toLowerCase());
  });
  const onkeydown = (event) => event.key !== "Enter"; // Enter would submit the form.
  return {
    node: h("fieldset.links", h("legend", property),
      choices.length > filterAbove && input({ type: "search", placeholder: `Find ${what}`, "aria-label": `Find ${what}`, oninput, onkeydown }),
      choices.length ? h("div", choices.map((choice) => choice.node)) : h("p.muted", `There are no ${what} yet.`)),
    read: () => ({ [property]: choices.filter(({ box }) => box.checked).map(({ ID }) => ({ ID })) }),
  };
}

/** readAll returns the properties that the fields set. */
export const readAll = (fields) => Object.assign({}, ...fields.map((f) => f.read()));

export const sideBySide = (...fields) => h("div.columns", fields.map((f) => f.node));

/** folded renders fields that are seldom needed, in a section that is closed unless open is true. */
export const folded = (title, open, ...fields) => h("details", { open: Boolean(open) }, h("summary", title), h("div.stack", fields.map((f) => f.node)));
