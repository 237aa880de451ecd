/**
 * Codecs: they validate JSON and write the canonical binary encoding (Borsh) of `spec/format.md`.
 *
 * A value has the shape of its JSON form, except that amounts and 64-bit numbers are `bigint`.
 * Hashes, keys and ids stay text. `parse` returns a copy with defaults filled in, text in lowercase
 * and unknown members dropped, so equal values compare equal and nothing unhashed remains in them.
 */

import { keccak_256 } from "@noble/hashes/sha3.js";
import { bytesToHex, hexToBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { bech32m } from "@scure/base";
import { InvalidArgumentError } from "./errors.js";

/** Validates and encodes the values of one type. */
export interface Codec<T> {
  /** Validates a JSON value or a `T`. Throws {@link InvalidArgumentError} with the field's path. */
  parse(json: unknown): T;
  /** Appends the bytes of a value that `parse` has returned. */
  write(out: number[], value: T): void;
}

/** The generated declarations supply the precise types of composite codecs. */
type AnyCodec = Codec<any>;
type Variant = [name: string, content: AnyCodec | null];

/** Returns the canonical bytes of a value that `codec.parse` has returned. */
export function encode<T>(codec: Codec<T>, value: T): Uint8Array {
  const out: number[] = [];
  codec.write(out, value);
  return Uint8Array.from(out);
}

/** Returns the JSON text of a ledger value. Unlike `JSON.stringify`, it accepts `bigint`. */
export function stringify(value: unknown): string {
  return JSON.stringify(value, (_, item) => (typeof item === "bigint" ? item.toString() : item));
}

/** Parses `json`, and adds `name` to the path of any error. */
export function parseField<T>(name: string | number, codec: Codec<T>, json: unknown): T {
  try {
    return codec.parse(json);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    throw new InvalidArgumentError(error.field ? `${name}.${error.field}` : `${name}`, error.problem);
  }
}

/** Parses JSON text, or a value that is already parsed. */
export function parseJson<T>(name: string, codec: Codec<T>, source: unknown): T {
  let json = source;
  try {
    if (typeof source === "string") json = JSON.parse(source);
  } catch {
    // The parser's message quotes the text, which may be a secret.
    throw new InvalidArgumentError(name, "expected JSON; pass the contents of a file, not its path");
  }
  return parseField(name, codec, json);
}

/** Compares in the order of Rust's slices. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const [left, right] = [bytesToHex(a), bytesToHex(b)];
  return left < right ? -1 : Number(left > right);
}

function expected(what: string): never {
  throw new InvalidArgumentError("", `expected ${what}`);
}

function append(out: number[], bytes: Uint8Array): void {
  for (const byte of bytes) out.push(byte);
}

function appendWithLength(out: number[], bytes: Uint8Array): void {
  u32.write(out, bytes.length);
  append(out, bytes);
}

function asObject(json: unknown): Record<string, unknown> {
  const isObject = typeof json === "object" && json !== null && !Array.isArray(json);
  return isObject ? (json as Record<string, unknown>) : expected("an object");
}

function integer(length: number, isSigned = false): Codec<number> {
  const end = Math.min(2 ** (8 * length - Number(isSigned)), 2 ** 53);
  const start = isSigned ? -end : 0;
  return {
    parse: (json) =>
      Number.isSafeInteger(json) && start <= (json as number) && (json as number) < end
        ? (json as number)
        : expected(`an integer from ${start} to ${end - 1}`),
    write(out, value) {
      for (let index = 0; index < length; index++, value = Math.floor(value / 256)) out.push(value & 255);
    },
  };
}

function wideInteger(bits: number, { isSigned = false, acceptsNumber = true } = {}): Codec<bigint> {
  return {
    parse(json) {
      const isDigits = typeof json === "string" && /^-?\d{1,39}$/.test(json);
      if (isDigits || typeof json === "bigint" || (acceptsNumber && Number.isSafeInteger(json))) {
        const value = BigInt(json as string);
        if (value === (isSigned ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value))) return value;
      }
      return expected(`a${isSigned ? " signed" : "n unsigned"} ${bits}-bit integer, as a bigint or a string`);
    },
    write(out, value) {
      for (let shift = 0; shift < bits; shift += 32) u32.write(out, Number(BigInt.asUintN(32, value >> BigInt(shift))));
    },
  };
}

function pattern(shape: RegExp, what: string, write: Codec<string>["write"]): Codec<string> {
  return {
    parse: (json) => (typeof json === "string" && shape.test(json) ? json.toLowerCase() : expected(what)),
    write,
  };
}

export const [u8, u16, u32, u64] = [integer(1), integer(2), integer(4), integer(8)];
export const [i16, i32, i64] = [integer(2, true), integer(4, true), integer(8, true)];
export const wide_u64 = wideInteger(64);
export const wide_i64 = wideInteger(64, { isSigned: true });
export const amount = wideInteger(128, { acceptsNumber: false });
export const signedAmount = wideInteger(129, { isSigned: true, acceptsNumber: false });

export const bool: Codec<boolean> = {
  parse: (json) => (typeof json === "boolean" ? json : expected("true or false")),
  write: (out, value) => out.push(Number(value)),
};

export const string: Codec<string> = {
  // UTF-8 cannot encode a lone surrogate: it would be signed as another character.
  parse: (json) => (typeof json === "string" && !/\p{Surrogate}/u.test(json) ? json : expected("a Unicode string")),
  write: (out, value) => appendWithLength(out, utf8ToBytes(value)),
};

export const bytes: Codec<string> = {
  parse: (json) =>
    typeof json === "string" && json.length % 2 === 0 && !/[^\da-f]/i.test(json)
      ? json.toLowerCase()
      : expected("pairs of hexadecimal digits"),
  write: (out, value) => appendWithLength(out, hexToBytes(value)),
};

export function fixed(length: number): Codec<string> {
  const shape = new RegExp(`^[\\da-f]{${2 * length}}$`, "i");
  return pattern(shape, `${2 * length} hexadecimal digits`, (out, value) => append(out, hexToBytes(value)));
}

export const hash = fixed(32);

const uncheckedAddress = pattern(/^0x[\da-fA-F]{40}$/, "an address: 0x and 40 hexadecimal digits", (out, value) =>
  append(out, hexToBytes(value.slice(2))),
);

/** Returns whether the digits of an address follow EIP-55. Those in one case have no checksum. */
function passesChecksum(digits: string): boolean {
  const lower = digits.toLowerCase();
  if (digits === lower || digits === digits.toUpperCase()) return true;
  const hashed = bytesToHex(keccak_256(utf8ToBytes(lower)));
  return digits === lower.replace(/[a-f]/g, (letter, index) => (hashed[index]! >= "8" ? letter.toUpperCase() : letter));
}

export const address: Codec<string> = {
  ...uncheckedAddress,
  parse(json) {
    const value = uncheckedAddress.parse(json);
    return passesChecksum(`${json}`.slice(2))
      ? value
      : expected("an address with a correct EIP-55 checksum (mistyped?)");
  },
};

/** A day of the years 1900 to 9998. Its binary form is the number `YYYYMMDD`. */
export const date: Codec<string> = {
  parse(json) {
    const isInRange = typeof json === "string" && /^\d{4}-\d\d-\d\d$/.test(json) && "1900" < json && json < "9999";
    // `Date` takes the 30th of February for a day in March.
    const exists = isInRange && new Date(json).toJSON()?.startsWith(json);
    return exists ? json : expected("a date such as 2026-03-01, which exists in the years 1900 to 9998");
  },
  write: (out, value) => u32.write(out, Number(value.replaceAll("-", ""))),
};

/** The kinds of public key, by their number. */
const KEY_KINDS = ["ed25519", "p256", "secp256k1", "passkey", "address"];

export const publicKey = pattern(
  /^((ed25519|passkey):[\da-fA-F]{64}|(p256|secp256k1):[\da-fA-F]{66}|address:[\da-fA-F]{40})$/,
  "a public key such as ed25519:9f…",
  (out, value) => {
    const [kind = "", key = ""] = value.split(":");
    out.push(KEY_KINDS.indexOf(kind), ...hexToBytes(key));
  },
);

export const paymentId = pattern(
  /^[\da-fA-F]{64}-(0|[1-9]\d{0,8})$/,
  "a payment id: 64 digits, - and a number",
  (out, value) => {
    hash.write(out, value.slice(0, 64));
    u32.write(out, Number(value.slice(65)));
  },
);

export const eventId = pattern(
  /^\d{1,16}(-\d{1,10}-\d{1,10})?(@\d{1,20})?$/,
  "an event id such as 12-0-0",
  string.write,
);

/** Decoding bech32m costs more than the rest of a payment's encoding, and most ids recur. */
const decodedIds = new Map<string, Uint8Array>();
const DECODED_IDS_MAX = 4096;

export function id(prefix: string): Codec<string> {
  const what = `an id that starts with ${prefix}1 and has a valid checksum`;
  const decode = (text: string) => {
    const known = decodedIds.get(text);
    if (known) return known;
    const decoded = bech32m.decodeUnsafe(text);
    const raw = decoded && decoded.prefix === prefix && bech32m.fromWordsUnsafe(decoded.words);
    if (!raw || raw.length !== 16) return expected(what);
    if (decodedIds.size === DECODED_IDS_MAX) decodedIds.clear();
    decodedIds.set(text, raw);
    return raw;
  };
  return {
    parse: (json) =>
      typeof json === "string" && json.toLowerCase().startsWith(prefix) && decode(json)
        ? json.toLowerCase()
        : expected(what),
    write: (out, value) => append(out, decode(value)),
  };
}

export function option<T>(inner: Codec<T>): Codec<T | null> {
  return {
    parse: (json) => (json === null || json === undefined ? null : inner.parse(json)),
    write(out, value) {
      out.push(Number(value !== null));
      if (value !== null) inner.write(out, value);
    },
  };
}

/** A field with a default. */
export function or<T>(inner: Codec<T>, fallback: unknown): Codec<T> {
  return { parse: (json) => inner.parse(json === undefined ? fallback : json), write: inner.write };
}

export function list<T>(inner: Codec<T>): Codec<T[]> {
  return {
    parse: (json) =>
      Array.isArray(json) ? Array.from(json, (item, index) => parseField(index, inner, item)) : expected("an array"),
    write(out, items) {
      u32.write(out, items.length);
      for (const item of items) inner.write(out, item);
    },
  };
}

export function tuple(...items: AnyCodec[]): AnyCodec {
  return {
    parse: (json) =>
      Array.isArray(json) && json.length === items.length
        ? items.map((item, index) => parseField(index, item, json[index]))
        : expected(`an array of ${items.length}`),
    write: (out, values) => items.forEach((item, index) => item.write(out, values[index])),
  };
}

export function map<T>(inner: Codec<T>): Codec<Record<string, T>> {
  const pairs = list(tuple(string, inner));
  const parsePair = ([key, json]: [string, unknown]) => [string.parse(key), parseField(key, inner, json)];
  return {
    // A `Map` has no enumerable entries, and would be signed as empty.
    parse: (json) =>
      json instanceof Map
        ? expected("a plain object")
        : Object.fromEntries(Object.entries(asObject(json)).map(parsePair)),
    write(out, value) {
      const sorted = Object.entries(value).sort(([a], [b]) => compareBytes(utf8ToBytes(a), utf8ToBytes(b)));
      pairs.write(out, sorted);
    },
  };
}

/** A struct that ignores unknown members. */
export function struct(fields: Record<string, AnyCodec>): AnyCodec {
  const entries = Object.entries(fields);
  return {
    parse(json) {
      const [source, value]: [Record<string, unknown>, Record<string, unknown>] = [asObject(json), {}];
      for (const [name, codec] of entries) value[name] = parseField(name, codec, source[name]);
      return value;
    },
    write(out, value) {
      for (const [name, codec] of entries) codec.write(out, value[name]);
    },
  };
}

/** A struct that refuses unknown members. */
export function strict(fields: Record<string, AnyCodec>): AnyCodec {
  const { parse, write } = struct(fields);
  return {
    parse(json) {
      const unknown = Object.keys(asObject(json)).find((name) => !Object.hasOwn(fields, name));
      if (unknown === undefined) return parse(json);
      throw new InvalidArgumentError(unknown, `unknown; expected ${Object.keys(fields).join(", ")}`);
    },
    write,
  };
}

function findVariant(variants: Variant[], name: unknown): [number, AnyCodec | null] {
  const number = variants.findIndex((variant) => variant[0] === name);
  return [number, (variants[number] ?? expected(`one of ${variants.map(([it]) => it).join(", ")}`))[1]];
}

/** An enum whose JSON form is an object with the variant's name in the member `tag`. */
export function tagged(tag: string, ...variants: Variant[]): AnyCodec {
  return {
    parse(json) {
      const { [tag]: name, ...content } = asObject(json);
      return { [tag]: name, ...findVariant(variants, name)[1]?.parse(content) };
    },
    write(out, value) {
      const [number, content] = findVariant(variants, value[tag]);
      out.push(number);
      content?.write(out, value);
    },
  };
}

/** An enum whose JSON form is `"name"` or `{"name": content}`. */
export function union(...variants: Variant[]): AnyCodec {
  const split = (json: unknown): [string, unknown?] => {
    if (typeof json === "string") return [json];
    const [first, second] = Object.entries(asObject(json));
    return first && !second ? first : expected("an object with one member");
  };
  return {
    parse(json) {
      const [name, inner] = split(json);
      const [, content] = findVariant(variants, name);
      if ((content === null) !== (typeof json === "string")) expected(content ? `{"${name}": …}` : `"${name}"`);
      return content ? { [name]: parseField(name, content, inner) } : name;
    },
    write(out, value) {
      const [name, inner] = split(value);
      const [number, content] = findVariant(variants, name);
      out.push(number);
      content?.write(out, inner);
    },
  };
}

/**
 * A result or refusal code. A newer node may send an unknown one, which can be read but not hashed.
 */
export function code(messages: Record<string, string>): Codec<string> {
  return { parse: string.parse, write: union(...Object.keys(messages).map((name): Variant => [name, null])).write };
}

/** A reference to the type that contains it. No type of the ledger nests in itself twice. */
export function lazy<T>(get: () => Codec<T>): Codec<T> {
  let isNested = false;
  return {
    parse(json) {
      if (isNested) expected("no nested array");
      isNested = true;
      try {
        return get().parse(json);
      } finally {
        isNested = false;
      }
    },
    write: (out, value) => get().write(out, value),
  };
}
