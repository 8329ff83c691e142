// Formatting of numbers, times and key names.

import { h } from "./dom.js";

// This avoids Intl, because loading it would delay the first view.
export const number = (n) => String(n).replace(/^-?\d+/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, ","));
export const plural = (n, one, many = `${one}s`) => `${number(n)} ${n === 1 ? one : many}`;

export function size(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  for (; n >= 1024 && unit < units.length - 1; unit++) n /= 1024;
  return `${unit ? n.toFixed(1) : n} ${units[unit]}`;
}

export function span(ms) {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  if (ms < 120e3) return `${Math.round(ms / 1000)} s`;
  if (ms < 7200e3) return `${Math.round(ms / 60e3)} min`;
  if (ms < 172800e3) return `${Math.round(ms / 3600e3)} h`;
  return `${Math.round(ms / 86400e3)} days`;
}

/** moment renders a time in the user's time zone. It returns otherwise for a missing time, including Go's zero time. */
export function moment(time, otherwise = "–") {
  const date = new Date(time);
  if (!(date > 0)) return otherwise;
  const [utc, local] = [date, new Date(date - date.getTimezoneOffset() * 60e3)].map((d) => d.toISOString());
  return h("time", { datetime: utc, title: utc }, `${local.slice(0, 10)} ${local.slice(11, 19)}`);
}

/** name renders a key with its spaces and invisible characters made visible. */
export function name(text) {
  return h("bdi.name", text.split(/([\p{Z}\p{C}])/u).map((part, i) => {
    if (i % 2 === 0) return part;
    if (part === " ") return h("span.space", part);
    return h("span.unseen", `U+${part.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}`);
  }));
}

export const author = (a) => a?.Token || a?.AccessorID || "";

/** parentOf returns the folder that contains a key or folder. lastPart returns the name within that folder. */
export const parentOf = (key) => key.slice(0, key.slice(0, -1).lastIndexOf("/") + 1);
export const lastPart = (key) => key.slice(parentOf(key).length);

/** leftOut continues a message with the number of keys that were not copied because they end with their session. */
export const leftOut = (keys) => (keys ? `. Left out ${plural(keys, "key")} that should end with a session.` : "");
