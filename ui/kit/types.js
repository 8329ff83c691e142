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
