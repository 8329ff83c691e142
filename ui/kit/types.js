// The types that holdfast kv load records in the flags of keys. feature/delivery/document defines them.

const documentFlags = 72_700_000;
const kinds = ["string", "plain", "binary", "map", "list"];

const plainTypes = {
  null: /^(|~|null|Null|NULL)$/,
  Boolean: /^(true|false)$/i,
  number: /^[-+]?((\d[\d_]*(\.[\d_]*)?|\.\d+)(e[-+]?\d+)?|0[box][\da-f_]+|\.inf|\.nan)$/i,
  date: /^\d{4}-\d\d?-\d\d?([T ].*)?$/i,
  "unquoted value": /^([yn]|yes|no|on|off|:\S+|[-+]?\d[\d_,:.]*)$/i,
};

/** typeOf returns the name of the type of a value with the given flags, or undefined if the flags record no type. */
export function typeOf(flags, bytes) {
  const code = Number(flags) - documentFlags;
  const kind = code >= 0 && code < 20 ? kinds[code % 10] : undefined;
  if (kind !== "plain") return kind;
  const text = new TextDecoder().decode(bytes);
  return Object.keys(plainTypes).find((type) => plainTypes[type].test(text)) ?? "string";
}

const portable = /^(true|false|[-+]?((0|[1-9]\d*)(\.\d*)?|\.\d+)(e[-+]?\d+)?|0x[\da-f]+|0o[0-7]+)$/i;

/** fit returns the bytes and flags with which a value keeps the type of the record old, or else misfit, the name of that type. See document.Fit. */
export function fit(old, oldBytes, bytes) {
  const { Flags: flags } = old;
  if (Number(flags) % 10 !== 1 || !typeOf(flags, oldBytes)) return { bytes, flags };
  const [oldText, text] = [oldBytes, bytes].map((b) => new TextDecoder().decode(b).replace(/[\r\n]+$/, ""));
  const trimmed = new TextEncoder().encode(text);
  const [was, is] = [typeOf(flags, oldBytes), text ? typeOf(flags, trimmed) : "string"];
  const [takesAny, isWord] = [was === "null" || was === "string", (word) => /^(true|false|yes|no|on|off)$/i.test(word)];
  const same = (is === was || (isWord(oldText) && isWord(text))) && (portable.test(text) || !portable.test(oldText));
  if (is !== "string" && (takesAny || is === "null" || same)) return { bytes: trimmed, flags };
  return takesAny ? { bytes, flags: Number(flags) - documentFlags > 10 ? String(Number(flags) - 1) : "0" } : { misfit: was };
}
