// Detection and display of value formats.

import { fromBase64, request } from "./api.js";
import { fill, h } from "./dom.js";
import { indentJSON } from "./json.js";
import { button, failure } from "./parts.js";

/**
 * textPart is the number of characters of text, and hexPart the number of bytes of binary data, that are shown at a
 * time.
 */
export const textPart = 32_768;
const hexPart = 4096;

export const kinds = { text: "Text", json: "JSON", indented: "JSON, indented", yaml: "YAML", hex: "Hex", picture: "Image" };

/** textOf decodes bytes as UTF-8 and keeps any byte order mark. It returns null if the bytes are not text. */
export function textOf(bytes) {
  try {
    return bytes.includes(0) ? null : new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

const pictures = { png: /^\x89PNG/, jpeg: /^\xff\xd8\xff/, gif: /^GIF8[79]a/, webp: /^RIFF.{4}WEBP/s, "svg+xml": /^\s*(<\?xml[^>]*>\s*)?<svg\s/ };

export function pictureType(bytes) {
  const start = String.fromCharCode(...bytes.subarray(0, 256));
  return Object.keys(pictures).find((type) => pictures[type].test(start));
}

/** languageOf guesses the format of a text from the key's extension or, failing that, from the start of the text. */
export function languageOf(key, text) {
  const start = text.slice(0, 2000);
  if (/\.ya?ml$/i.test(key)) return "yaml";
  if (/\.json$/i.test(key) || /^\s*(\{\s*["}]|\[\s*["{[\]\d])/.test(start)) return "json";
  return /^(#.*\r?\n)*(---\s|[\w.-]+:( .*)?\r?\n\s*(- |[\w.-]+:\s))/.test(start) ? "yaml" : "text";
}

/**
 * problemOf returns the syntax error in a JSON or YAML text, or "" if there is none. The node checks YAML, and
 * problemOf throws if that request fails.
 */
export async function problemOf(language, text) {
  if (language === "yaml") return (await (await request("syntax/yaml", { method: "POST", body: text })).json()).Problem;
  try {
    if (language === "json") JSON.parse(text.replace(/^\uFEFF/, ""));
    return "";
  } catch (error) {
    return error.message;
  }
}

// Each named group is a highlighting class. A string's closing quote is optional, so that unterminated strings cannot
// make matching quadratic.
const tokens = {
  json: /(?<key>"(?:[^"\\\n]|\\.)*"(?=\s*:))|(?<string>"(?:[^"\\\n]|\\.)*"?)|(?<literal>-?\d[\d.eE+-]*|true|false|null)/g,
  yaml: /(?<comment>(?<!\S)#.*)|(?<key>(?<![\w./-])[\w./-]+(?=:(?!\S)))|(?<string>(?<!\w)(?:"(?:[^"\\\n]|\\.)*"?|'[^'\n]*'?))|(?<literal>(?<!\S)(?:-?[\d.]+|true|false|null)(?![^\s,\]]))/g,
};

export function coloured(language, text) {
  const parts = [];
  let end = 0;
  for (const match of Object.hasOwn(tokens, language) ? text.matchAll(tokens[language]) : []) {
    const colour = Object.keys(match.groups).find((group) => match.groups[group]);
    parts.push(text.slice(end, match.index), h(`span.token-${colour}`, match[0]));
    end = match.index + match[0].length;
  }
  return [parts, text.slice(end)];
}

export function hexLines(bytes, from = 0, to = bytes.length) {
  const lines = [];
  for (let at = from; at < Math.min(to, bytes.length); at += 16) {
    const row = [...bytes.subarray(at, at + 16)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hex.padEnd(47)}  ${String.fromCharCode(...row).replace(/[^ -~]/g, "·")}`);
  }
  return lines;
}

/** inParts renders one of count pages at a time, with buttons for paging. */
export function inParts(count, partAt) {
  const shown = h("div");
  const label = h("span.muted", { role: "status" });
  let at = 0;
  const turn = (by) => {
    at = (at + by + count) % count;
    fill(shown, partAt(at));
    fill(label, `Part ${at + 1} of ${count}`);
  };
  turn(0);
  return h("div", count > 1 && h("div.strip", label, button("Previous part", () => turn(-1)), button("Next part", () => turn(1))), shown);
}

function showText(language, text) {
  const cut = (part) => part * textPart + (/[\udc00-\udfff]/.test(text[part * textPart]) ? 1 : 0); // never split a surrogate pair
  return inParts(Math.ceil(text.length / textPart), (i) => h("pre", coloured(language, text.slice(cut(i), cut(i + 1)))));
}

function showIndented(text) {
  try {
    return showText("json", indentJSON(text));
  } catch (error) {
    return [h("div.strip", failure(error)), showText("json", text)];
  }
}

/**
 * readValue returns a record's bytes, their text or null, the formats in which they can be shown, the most likely
 * format, and a function that renders them.
 */
export function readValue({ Key, Value }) {
  const bytes = fromBase64(Value);
  const text = textOf(bytes);
  const type = pictureType(bytes);
  return {
    bytes,
    text,
    possible: [...(type ? ["picture"] : []), ...(text === null ? [] : ["text", "json", "indented", "yaml"]), "hex"],
    likely: (type && "picture") ?? (text === null ? "hex" : languageOf(Key, text)),
    show(kind) {
      if (bytes.length === 0) return h("p.empty", "The value is empty.");
      // An img element runs no scripts and fetches nothing, whatever an SVG contains.
      if (kind === "picture") return h("div.picture", h("img", { src: `data:image/${type};base64,${Value}`, alt: `The image in ${Key}` }));
      if (kind === "hex") return inParts(Math.ceil(bytes.length / hexPart), (i) => h("pre.hex", hexLines(bytes, i * hexPart, (i + 1) * hexPart).join("\n")));
      return kind === "indented" ? showIndented(text) : showText(kind, text);
    },
  };
}

/** glimpse renders the beginning of a base64-encoded value for a table cell. */
export function glimpse(base64) {
  const text = new TextDecoder().decode(fromBase64(base64?.slice(0, 160)), { stream: true });
  return text && !/[\0\uFFFD]/.test(text) ? h("code", text) : h("i", text ? "binary" : "empty");
}
