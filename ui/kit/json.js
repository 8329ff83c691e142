// Indentation of JSON. It changes only the white space between tokens. JSON.stringify would also round large numbers,
// reorder numeric keys, drop duplicate keys and rewrite escapes.

const tokens = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;

/** deepest limits the nesting, because the size of the result grows with its square. */
const deepest = 200;

/** indentJSON returns text with two spaces for each level, and keeps a final newline. It throws if text is not JSON. */
export function indentJSON(text) {
  try {
    JSON.parse(text.replace(/^\uFEFF/, ""));
  } catch (error) {
    throw new Error(`This is not valid JSON, so it cannot be indented: ${error.message}`);
  }
  let [indented, depth] = ["", 0];
  const newLine = (by) => `\n${"  ".repeat((depth += by))}`;
  for (const [token] of text.matchAll(tokens)) {
    if (token === "{" || token === "[") indented += token + newLine(1);
    else if (token === "}" || token === "]") indented += newLine(-1) + token;
    else if (token === ",") indented += token + newLine(0);
    else if (token === ":") indented += ": ";
    else indented += /^[{[]/.test(token) ? token[0] + token.at(-1) : token;
    if (depth > deepest) throw new Error(`This JSON has more than ${deepest} levels, so it cannot be indented.`);
  }
  return text.endsWith("\n") ? `${indented}\n` : indented;
}
