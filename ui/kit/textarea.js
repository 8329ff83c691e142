// A text area with line numbers and syntax highlighting. Both come from a copy of the text that lies behind it.

import { h, render } from "./dom.js";
import { coloured, textPart } from "./value.js";

/**
 * Up to these limits, the copy has every line, and so wraps exactly as the text area does. That would make typing slow
 * in a larger text, which is therefore not wrapped: each line then has the same height, and only the numbers in view
 * are needed.
 */
const [mostLines, mostCharacters] = [3000, 1 << 20];
const numbersInView = 300;

/** numberedArea returns {element, area, paint}. Call paint after you change the area's value or the result of language. */
export function numberedArea(label, language) {
  const likeness = h("pre", { "aria-hidden": "true" });
  const area = h("textarea", { "aria-label": label, spellcheck: "false", autocapitalize: "off", oninput: paintSoon, onscroll: follow });
  const element = h("div.editor", likeness, area);
  const row = (i, content) => h("div", { "data-line": i + 1 }, content, "\n");
  let [count, wraps, frame] = [0, true, 0];

  function follow() {
    let top = area.scrollTop;
    if (!wraps) {
      // The measured height includes the browser's rounding, which adds up over many lines.
      const { paddingTop, paddingBottom } = getComputedStyle(area);
      const height = top && (area.scrollHeight - parseFloat(paddingTop) - parseFloat(paddingBottom)) / count;
      const first = top && Math.max(0, Math.floor(top / height) - 1);
      render(likeness, Array.from({ length: Math.min(numbersInView, count - first) }, (_, i) => row(first + i)));
      top -= first * height;
    }
    likeness.scrollTop = top;
  }

  function paint() {
    const text = area.value;
    const lines = text.split("\n");
    count = lines.length;
    wraps = count <= mostLines && text.length <= mostCharacters;
    const painted = wraps && text.length <= textPart;
    const kind = painted ? language() : "text";
    element.classList.toggle("painted", painted);
    element.classList.toggle("unwrapped", !wraps);
    element.style.setProperty("--digits", Math.max(2, String(count).length));
    if (wraps) render(likeness, lines.map((line, i) => row(i, coloured(kind, line))));
    follow();
  }

  /** paintSoon paints once before the next frame, because one insertion can cause an input event for each line. */
  function paintSoon() {
    cancelAnimationFrame(frame);
    frame = requestAnimationFrame(paint);
  }

  return { element, area, paint };
}
