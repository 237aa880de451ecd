/**
 * The links in the wallet's QR codes: `ORIGIN/#/wallet/KIND?chain=…&…`.
 *
 * A link is hostile input. It is only ever parsed, never opened, and its origin means nothing: the
 * chain id says which ledger it is for. Unknown or repeated parameters are refused.
 */

import { KanjoError, ledger } from "@kanjo/sdk";

export const REFERENCE_BYTES_MAX = 64;
const NAME_CHARS_MAX = 140;
const LINK_CHARS_MAX = 2048;

export interface Links {
  /**
   * A request for a payment. It has `to`, or the id of a signed `request`, whose terms the others must
   * repeat. Nothing vouches for `name`.
   */
  pay: {
    request?: ledger.PaymentRequestId;
    to?: ledger.WalletId;
    token?: string;
    amount?: string;
    reference?: string;
    name?: string;
  };
  /** An invitation to create a passkey for a user. */
  join: { user: ledger.UserId };
  /** The answer to an invitation. */
  key: { user: ledger.UserId; key: ledger.PublicKey };
}

const refuse = (code = "bad_link"): never => {
  throw new KanjoError(code, "This is not a valid code.");
};

export const byteLength = (text: string) => new TextEncoder().encode(text).length;

type Field = (text: string | undefined) => string | undefined;

const matching = (shape: RegExp) => (text?: string) => (text !== undefined && shape.test(text) ? text : refuse());
const optional = (field: Field) => (text?: string) => (text === undefined ? text : field(text));

function id(codec: { parse(json: unknown): string }) {
  return (text?: string) => {
    try {
      return codec.parse(text);
    } catch {
      return refuse();
    }
  };
}

export const parseUser = id(ledger.UserId);

const FIELDS: Record<keyof Links, Record<string, Field>> = {
  pay: {
    request: optional(id(ledger.PaymentRequestId)),
    to: optional(id(ledger.WalletId)),
    token: optional(matching(/^[A-Z][A-Z\d]{0,11}$/)),
    amount: optional(matching(/^\d{1,39}(\.\d{1,30})?$/)),
    reference: optional((text) => (byteLength(text!) <= REFERENCE_BYTES_MAX ? text : refuse())),
    name: optional((text) => ([...text!].length <= NAME_CHARS_MAX ? text : refuse())),
  },
  join: { user: parseUser },
  key: { user: parseUser, key: matching(/^passkey:[\da-f]{64}$/) },
};

export function formatLink<Kind extends keyof Links>(kind: Kind, chain: ledger.ChainId, link: Links[Kind]): string {
  const given = Object.entries(link).filter(([, value]) => value);
  return `${location.origin}/#/wallet/${kind}?${new URLSearchParams([["chain", chain], ...given])}`;
}

/** Parses a link for the ledger `chain`. Throws `bad_link` or `other_chain`. */
export function parseLink<Kind extends keyof Links>(kind: Kind, chain: ledger.ChainId, text: string): Links[Kind] {
  const parts = text.length <= LINK_CHARS_MAX && /^https?:\/\/[^#\s]+#\/wallet\/(\w+)\?([^#\s]*)$/.exec(text.trim());
  if (!parts || parts[1] !== kind) return refuse();
  const [query, fields] = [new URLSearchParams(parts[2]), FIELDS[kind]];
  const isKnown = (name: string) => name === "chain" || Object.hasOwn(fields, name);
  query.forEach((_, name) => (isKnown(name) && query.getAll(name).length === 1) || refuse());
  if (matching(/^[\da-f]{64}$/)(query.get("chain") ?? undefined) !== chain) return refuse("other_chain");
  // An amount means nothing without its token.
  if (query.has("amount") && !query.has("token")) return refuse();
  const link = Object.entries(fields).map(([name, field]) => [name, field(query.get(name) ?? undefined)]);
  return Object.fromEntries(link) as Links[Kind];
}

/** Parses a request for a payment, or the bare id of a wallet or a signed request. */
export function parseRequest(chain: ledger.ChainId, text: string): Links["pay"] {
  if (/^\s*kjw1/i.test(text)) return { to: id(ledger.WalletId)(text.trim()) };
  if (/^\s*kjr1/i.test(text)) return { request: id(ledger.PaymentRequestId)(text.trim()) };
  const link = parseLink("pay", chain, text);
  return link.to || link.request ? link : refuse();
}

/** Returns the 80 bits of a key that people compare between two screens. */
export const fingerprint = (key: ledger.PublicKey) => key.slice(-20).toUpperCase().match(/.{4}/g)!.join(" ");
