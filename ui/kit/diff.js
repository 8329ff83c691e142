// Line-based diffs between two values.

import { h } from "./dom.js";
import { plural, size } from "./format.js";
import { hexLines, inParts, textOf } from "./value.js";

const context = 3; // unchanged lines around a change
const rowsInPart = 400;
const longestLine = 2000; // longer lines are compared in chunks
const mostEdits = 1500; // above this, everything between the common ends is shown as replaced
const largestHex = 1 << 20;

/**
 * commonEnds returns the lengths of the common prefix and the common suffix of two sequences. The two do not overlap.
 */
function commonEnds(a, b) {
  const most = Math.min(a.length, b.length);
  let head = 0;
  let tail = 0;
  while (head < most && a[head] === b[head]) head++;
  while (head + tail < most && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  return [head, tail];
}

/**
 * shortestEdit implements Myers' diff algorithm. It returns one character per step: "=" keeps an item, "-" deletes one
 * and "+" inserts one.
 */
function shortestEdit(a, b) {
  let paths = [{ x: 0, y: 0, signs: "" }]; // the furthest path on each diagonal
  for (let edits = 0; edits <= mostEdits; edits++) {
    for (const p of paths) {
      for (; p.x < a.length && a[p.x] === b[p.y]; p.x++, p.y++) p.signs += "=";
      if (p.x === a.length && p.y === b.length) return p.signs;
    }
    paths = [...paths, null].map((above, i, all) => {
      const left = all[i - 1];
      return !left || (above && left.x < above.x)
        ? { x: above.x, y: above.y + 1, signs: `${above.signs}+` }
        : { x: left.x + 1, y: left.y, signs: `${left.signs}-` };
    });
  }
  return "-".repeat(a.length) + "+".repeat(b.length);
}

/**
 * compare returns the diff of two arrays as rows {sign, text}. If one row replaces another, each has its counterpart's
 * text in other.
 */
export function compare(a, b) {
  const [head, tail] = commonEnds(a, b);
  const signs = "=".repeat(head) + shortestEdit(a.slice(head, a.length - tail), b.slice(head, b.length - tail)) + "=".repeat(tail);
  let [x, y] = [0, 0];
  return (signs.match(/=+|[-+]+/g) ?? []).flatMap((run) => {
    const gone = a.slice(x, (x += run.replaceAll("+", "").length));
    const come = b.slice(y, (y += run.replaceAll("-", "").length));
    if (run[0] === "=") return come.map((text) => ({ sign: "=", text }));
    const rows = (sign, own, others) => own.map((text, i) => ({ sign, text, other: others[i] }));
    return [...rows("-", gone, come), ...rows("+", come, gone)];
  });
}

const linesOf = (text) => text.match(new RegExp(`[^\\n]{1,${longestLine}}\\n?|\\n`, "gu")) ?? [];

/**
 * marked renders a line and highlights the part that differs from its counterpart, even if that is only the line
 * ending.
 */
function marked({ text, other = text }) {
  const own = [...text];
  const [head, tail] = commonEnds(own, [...other]);
  const plain = (part) => part.join("").replace(/[\r\n]/g, "");
  const changed = own.slice(head, own.length - tail).join("").replaceAll("\r", "␍").replace("\n", "↵").replace("\uFEFF", "BOM");
  return [plain(own.slice(0, head)), changed && h("mark", changed), plain(own.slice(own.length - tail))];
}

/**
 * folded adds the line numbers of the newer value to the rows, and collapses unchanged rows that are far from any
 * change into a count.
 */
function folded(rows) {
  const shown = [];
  let line = 1;
  rows.forEach((row, i) => {
    if (rows.slice(Math.max(0, i - context), i + context + 1).some((near) => near.sign !== "=")) shown.push({ ...row, line });
    else if (shown.at(-1)?.skipped) shown.at(-1).skipped++;
    else shown.push({ skipped: 1 });
    if (row.sign !== "-" && row.text.endsWith("\n")) line++;
  });
  return shown;
}

function showRow(row) {
  if (row.skipped) return h("div.fold", plural(row.skipped, "unchanged line"));
  const [tag, sign] = { "=": ["div", ""], "-": ["del", "−"], "+": ["ins", "+"] }[row.sign];
  return h(`${tag}.line`, h("span", row.sign !== "-" && row.line), h("span", sign), h("span", marked(row)));
}

export const sameBytes = (a, b) => a.length === b.length && a.every((byte, i) => byte === b[i]);

/** difference renders the diff of two byte arrays, as text if both are valid text and otherwise as a hex dump. */
export function difference(before, after) {
  if (sameBytes(before, after)) return h("p.empty", after.length ? "The values are the same." : "The value is empty.");
  let texts = [before, after].map(textOf);
  if (texts.includes(null)) {
    if (Math.max(before.length, after.length) > largestHex) return h("p.empty", `Binary values differ: ${size(before.length)} before, ${size(after.length)} after.`);
    texts = [before, after].map((bytes) => hexLines(bytes).map((line) => `${line}\n`).join(""));
  }
  const rows = folded(compare(...texts.map(linesOf)));
  return inParts(Math.ceil(rows.length / rowsInPart), (i) => h("div.diff", rows.slice(i * rowsInPart, (i + 1) * rowsInPart).map(showRow)));
}
