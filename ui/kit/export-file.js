// Reading the files that `holdfast kv export` writes.

const nanoseconds = { ns: 1, us: 1e3, µs: 1e3, ms: 1e6, s: 1e9, m: 60e9, h: 3600e9, d: 86400e9 };

const duration = (text) => Math.round([...String(text).matchAll(/([\d.]+)([a-zµ]+)/g)].reduce((sum, [, amount, unit]) => sum + amount * nanoseconds[unit], 0));

/** inUTF8 converts a file to UTF-8 if it starts with a UTF-16 byte order mark, as files from PowerShell do. */
export async function inUTF8(file) {
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[new Uint8Array(await file.slice(0, 2).arrayBuffer()).join()];
  if (!encoding) return file;
  return new Response(file.stream().pipeThrough(new TextDecoderStream(encoding)).pipeThrough(new TextEncoderStream())).blob();
}

/** objectsIn yields the outermost objects in a JSON array or sequence, with their property names in lower case. */
function* objectsIn(text) {
  let [depth, start] = [0, 0];
  for (const { 0: token, index } of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}]/g)) {
    if (token === "{" && depth++ === 0) start = index;
    if (token !== "}" || --depth > 0) continue;
    yield Object.fromEntries(Object.entries(JSON.parse(text.slice(start, index + 1))).map(([name, value]) => [name.toLowerCase(), value]));
  }
}

/** readExport returns the keys that an import of file writes, and the source that it states, as in command.BulkChange. */
export async function readExport(file) {
  const text = await (await inUTF8(file)).text();
  if (!text && file.size > 0) throw new Error("the browser cannot read the file as text");
  const [keys, source] = [[], {}];
  for (const { key = "", ttl, ephemeral, partial, acl_mode, origin } of objectsIn(text)) {
    if (!ephemeral) keys.push({ Key: key, TTL: duration(ttl) });
    source.Partial ||= partial;
    source.ACLMode ||= acl_mode;
    if (origin) Object.assign(source, { Cluster: origin.cluster, Prefix: origin.prefix, Root: origin.root });
  }
  return { keys, source };
}
