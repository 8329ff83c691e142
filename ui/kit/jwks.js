// Conversion of a JSON Web Key Set to PEM. It avoids crypto.subtle, which browsers offer only over HTTPS.

import { fromBase64 } from "./api.js";

const [integer, bitString, sequence] = [0x02, 0x03, 0x30];

/** The contents of the DER AlgorithmIdentifier for each type of key. */
const algorithms = new Map(Object.entries({
  RSA: "06092a864886f70d0101010500",
  "P-256": "06072a8648ce3d020106082a8648ce3d030107",
  "P-384": "06072a8648ce3d020106052b81040022",
  "P-521": "06072a8648ce3d020106052b81040023",
  Ed25519: "06032b6570",
}));

const decode = (text) => [...fromBase64(text?.replaceAll("-", "+").replaceAll("_", "/"))];

function der(tag, ...parts) {
  const content = parts.flat();
  const n = content.length;
  return [tag, ...n < 128 ? [n] : n < 256 ? [0x81, n] : [0x82, n >> 8, n & 255], ...content];
}

const unsigned = (bytes) => der(integer, bytes[0] > 127 ? [0] : [], bytes);

function toPEM({ kty, crv, n, e, x, y, d }) {
  if (d) throw new Error("it contains a private key");
  const algorithm = algorithms.get(crv ?? kty)?.match(/../g).map((hex) => parseInt(hex, 16));
  if (!algorithm) throw new Error(`keys of type ${crv ?? kty} are not supported`);
  const key = kty === "RSA" ? der(sequence, unsigned(decode(n)), unsigned(decode(e))) : kty === "EC" ? [4, ...decode(x), ...decode(y)] : decode(x);
  const text = btoa(String.fromCharCode(...der(sequence, der(sequence, algorithm), der(bitString, 0, key))));
  return `-----BEGIN PUBLIC KEY-----\n${text.replace(/.{1,64}/g, "$&\n")}-----END PUBLIC KEY-----\n`;
}

/** publicKeys returns the signing keys in text, which is a key set or a series of PEM blocks. The node validates them. */
export function publicKeys(text) {
  if (!text.trim().startsWith("{")) return text.split(/(?=-----BEGIN )/).filter((block) => block.trim());
  try {
    const keys = JSON.parse(text).keys?.filter((key) => key.use !== "enc");
    if (!keys?.length) throw new Error("it has no signing keys");
    return keys.map(toPEM);
  } catch (error) {
    throw new Error(`Cannot use the key set: ${error.message}`);
  }
}
