/** Row keys of user-defined tables, as in `spec/format-tables.md`. All bytes are in hexadecimal. */

import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";
import { encode, u32 } from "../codec.js";
import { digest } from "../ids.js";
import type { PrimaryKeyFilter, RowKey, Value } from "../ledger.js";

const KEY_BYTES_MAX = 1024;
const DAY_MICROSECONDS = 86_400_000_000n;
const SIGN = 1n << 63n;

/** Returns an unsigned integer in `length` big-endian bytes. */
export function bigEndian(value: bigint | number, length: number): string {
  return value.toString(16).padStart(2 * length, "0");
}

const signed = (value: bigint | number, length: number) =>
  bigEndian(BigInt(value) + (1n << BigInt(8 * length - 1)), length);
const terminated = (hex: string) => `${hex.replace(/../g, (byte) => (byte === "00" ? "00ff" : byte))}0000`;

function numeric(text: string): string {
  const [, sign, whole, fraction = ""] = /^(-?)(0|[1-9]\d{0,16382})(?:\.(\d{1,16383}))?$/.exec(text) ?? [];
  if (whole === undefined) return text === "-Infinity" ? "00" : text === "Infinity" ? "04" : "05";
  const digits = [...(whole + fraction).replace(/^0+/, "")];
  if (digits.length === 0) return sign ? "05" : "02";
  const exponent = signed(digits.length - fraction.length, 2);
  while (digits.at(-1) === "0") digits.pop();
  const magnitude = `${exponent}${digits.join("").replace(/..?/g, (pair) => bigEndian(1 + Number(pair.padEnd(2, "0")), 1))}00`;
  return sign ? `01${magnitude.replace(/./g, (digit) => (15 - parseInt(digit, 16)).toString(16))}` : `03${magnitude}`;
}

function float(bits: bigint): string {
  const magnitude = bits % SIGN;
  if (magnitude > 0x7ffn << 52n) return "f".repeat(16);
  return bigEndian(bits < SIGN ? SIGN + magnitude : SIGN - magnitude, 8);
}

/** Returns the encoding whose bytes sort as the values do. */
export function ordered(value: Value): string {
  if (value === "null") return "";
  if ("boolean" in value) return value.boolean ? "01" : "00";
  if ("integer" in value) return signed(value.integer, 8);
  if ("timestamp" in value) return signed(value.timestamp, 8);
  if ("time" in value) return signed(value.time, 8);
  if ("date" in value) return signed(value.date, 4);
  if ("numeric" in value) return numeric(value.numeric);
  if ("float" in value) return float(value.float);
  if ("uuid" in value) return value.uuid;
  if ("bytes" in value) return terminated(value.bytes);
  if ("array" in value) return `${value.array.map((it) => (it === "null" ? "02" : `01${ordered(it)}`)).join("")}00`;
  if ("interval" in value) {
    const { months, days, micros } = value.interval;
    return signed(BigInt(months * 30 + days) * DAY_MICROSECONDS + micros, 10);
  }
  return terminated(bytesToHex(utf8ToBytes("text" in value ? value.text : value.json)));
}

function orderedKey(values: Value[]): string | null {
  return values.some((value) => value === "null" || "json" in value) ? null : values.map(ordered).join("");
}

/** Returns the first and last row key that `filter` selects in the table of the row key `from`. */
export function filterBounds(filter: PrimaryKeyFilter, from: RowKey): [RowKey, RowKey] | null {
  const table = from.slice(0, 8);
  const build = (key: string, filler: string, tail = "") =>
    (table + key.slice(0, 24).padEnd(24, filler) + tail.slice(0, 32)).padEnd(64, filler);
  if ("between" in filter) {
    const [first, last] = [orderedKey(filter.between[0]), orderedKey(filter.between[1])];
    return first === null || last === null ? null : [build(first, "0"), build(last, "f")];
  }
  const key = orderedKey(filter.key);
  if (key === null || key.length > 2 * KEY_BYTES_MAX) return null;
  const number = parseInt([...parseInt(table, 16).toString(2).padStart(32, "0")].reverse().join(""), 2);
  const rowKey = build(key, "0", digest("kanjo/row-key/1", encode(u32, number), key));
  return [rowKey, rowKey];
}
