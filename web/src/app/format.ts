/** Text forms of amounts, times, ids and untrusted strings. Amounts never pass through a float. */

import { Money, Token } from "@kanjo/sdk";
import type { Language } from "./i18n";

/** What is needed to print an amount. */
export type Unit = Pick<Token, "symbol" | "decimals">;

/** The viewer's IANA time zone. */
export const timeZone = Intl.DateTimeFormat().resolvedOptions().timeZone;

// English and Japanese group digits alike.
const grouping = new Intl.NumberFormat("en");

export const formatNumber = (value: number | bigint) => grouping.format(value);

/** Returns smallest units in major units, such as `1,234.50`. Only trailing zeros are dropped. */
export function formatAmount(units: bigint, { symbol, decimals }: Unit): string {
  const exact = new Money(units < 0n ? -units : units, new Token(0, symbol, decimals)).toString();
  const [whole = "0", fraction] = exact.split(".");
  const places = fraction ? `.${fraction.replace(/0+$/, "").padEnd(Math.min(2, decimals), "0")}` : "";
  return (units < 0n ? "−" : "") + formatNumber(BigInt(whole)) + places;
}

const TIME_STYLES = {
  full: { dateStyle: "medium", timeStyle: "long" },
  dateTime: { dateStyle: "medium", timeStyle: "medium" },
  date: { dateStyle: "medium" },
  time: { timeStyle: "medium" },
} as const;

export type TimeStyle = keyof typeof TIME_STYLES;

// Creating a format takes far longer than using it.
const timeFormats: Partial<Record<`${Language} ${TimeStyle}`, Intl.DateTimeFormat>> = {};

/** Returns a time in the viewer's zone. */
export function formatTime(ms: number, language: Language, style: TimeStyle = "dateTime"): string {
  const date = new Date(ms);
  // A transaction can name a time beyond the calendar of JavaScript.
  if (Number.isNaN(date.getTime())) return `${ms} ms`;
  const options = { ...TIME_STYLES[style], hourCycle: "h23" } as const;
  return (timeFormats[`${language} ${style}`] ??= new Intl.DateTimeFormat(language, options)).format(date);
}

const DURATION_UNITS = [
  ["day", 86_400_000],
  ["hour", 3_600_000],
  ["minute", 60_000],
  ["second", 1000],
  ["millisecond", 1],
] as const;

/** Returns a duration in its largest unit, such as `1.5 sec`. */
export function formatDuration(ms: number, language: Language): string {
  const [unit, size] = DURATION_UNITS.find(([, size]) => ms >= size) ?? DURATION_UNITS[4];
  return new Intl.NumberFormat(language, { style: "unit", unit, maximumFractionDigits: 1 }).format(ms / size);
}

export const shorten = (id: string) => (id.length > 16 ? `${id.slice(0, 8)}…${id.slice(-4)}` : id);

/**
 * Makes untrusted text harmless to its neighbours. Control, bidirectional and invisible characters
 * are spelt out, and so are combining marks beyond what a script needs.
 */
export function reveal(text: string): string {
  const hidden =
    /(?!\u200d\p{Extended_Pictographic})[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\u115f\u1160\u3164\uffa0]|(?<=\p{M}{3})\p{M}/gu;
  return text.replace(hidden, (it) => `‹U+${it.codePointAt(0)!.toString(16).toUpperCase().padStart(4, "0")}›`);
}

/** Offers text to the viewer as a file. */
export function download(name: string, type: string, text: string): void {
  const href = URL.createObjectURL(new Blob([text], { type }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  URL.revokeObjectURL(href);
}
