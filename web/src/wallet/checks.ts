/** What the wallet checks before it offers to pay: the request, the payee's name, and earlier payments. */

import { ApiError, type Kanjo, KanjoError, type ledger, type Money, type Token } from "@kanjo/sdk";
import type { Links } from "./links";
import { RECENT_PAYEES_MAX } from "./storage";

/** How far back the wallet looks for the same payment. */
export const DUPLICATE_DAYS = 90;
/** A check that only warns must not keep a customer from paying for longer than this. */
const CHECK_MS = 10_000;

/** What a link asks for. With `signed`, the terms are those of that request. */
export interface Invoice extends Omit<Links["pay"], "request"> {
  to: ledger.WalletId;
  signed?: ledger.PaymentRequestView;
}

/** Returns whether two texts differ at most in Unicode form, case and spacing. */
export function isSameText(a: string, b: string): boolean {
  const fold = (text: string) =>
    text
      .normalize("NFKC")
      .toLowerCase()
      .toUpperCase()
      .replace(/\p{White_Space}/gu, "")
      .normalize("NFKC");
  return fold(a) === fold(b);
}

/** Throws the code with which the ledger would refuse to pay a request, unless that is open. */
export async function readOpenRequest(kanjo: Kanjo, id: ledger.PaymentRequestId) {
  const request = await kanjo.paymentRequest(id);
  if (request.status !== "open") throw new KanjoError(`payment_request_${request.status}`, "The request has ended.");
  return request;
}

function unitsOf(token: Token, amount: string): bigint | null {
  try {
    return token.amount(amount).units;
  } catch {
    return null;
  }
}

/**
 * Throws if the link names a request that has ended or has other terms. A customer gets no proof of a
 * request, but signs its token, payee and amount, which the ledger compares.
 */
export async function readInvoice(kanjo: Kanjo, { request, ...link }: Links["pay"]): Promise<Invoice> {
  if (!request) return { ...link, to: link.to! };
  const signed = await readOpenRequest(kanjo, request);
  const token = await kanjo.token(signed.token);
  const terms = { to: signed.to, token: token.symbol, reference: signed.reference };
  const isSame =
    (["to", "token", "reference"] as const).every((name) => (link[name] ?? terms[name]) === terms[name]) &&
    (link.amount === undefined || unitsOf(token, link.amount) === signed.amount_minor);
  if (!isSame) throw new KanjoError("payment_request_mismatch", "The link differs from its request.");
  return { ...terms, amount: `${token.units(signed.amount_minor)}`, name: link.name, signed };
}

/**
 * Returns the money with which a wallet pays a request for `asked`: that, or as much of its own
 * bank's token if it has never held the request's. The ledger refuses unless the two are at par.
 */
export async function moneyToPay(kanjo: Kanjo, wallet: ledger.WalletId, asked: Money): Promise<Money> {
  const { balances, banks } = await kanjo.wallet(wallet);
  if (balances.some((it) => it.token === asked.token.id)) return asked;
  const own = balances.find((it) => banks.includes(it.token) && it.decimals === asked.token.decimals);
  return own ? (await kanjo.token(own.token)).units(asked.units) : asked;
}

/** A registered name, or why there is none. `failed` means that the node did not answer. */
export type Registration = { status: "attested"; name: string } | { status: "unregistered" | "unavailable" | "failed" };

export async function readRegistration(kanjo: Kanjo, wallet: ledger.WalletId): Promise<Registration> {
  const answer = await kanjo.payeeName(wallet, { signal: AbortSignal.timeout(CHECK_MS) }).catch(() => null);
  if (answer?.wallet !== wallet) return { status: "failed" };
  if (answer.status !== "attested") return { status: answer.status };
  return answer.name ? { status: "attested", name: answer.name } : { status: "failed" };
}

/** Returns the wallet's newest payment with these terms, or `"unknown"` if the node cannot tell. */
export async function findDuplicate(
  kanjo: Kanjo,
  from: ledger.WalletId,
  { to, amount, reference }: { to: ledger.WalletId; amount: Money; reference: string },
): Promise<ledger.PaymentView | "unknown" | null> {
  const [since, signal] = [Date.now() - DUPLICATE_DAYS * 86_400_000, AbortSignal.timeout(CHECK_MS)];
  const filter = { wallet: from, token: amount.token, minAmount: amount, maxAmount: amount, since, signal };
  try {
    for await (const it of kanjo.payments(filter)) if (it.to === to && isSameText(it.reference, reference)) return it;
    return null;
  } catch {
    return "unknown";
  }
}

const RECENT_PAYMENTS_READ = 100;

/** Returns the wallets that this one has last chosen to pay. Nobody gets among them by sending money. */
export async function readRecentPayees(kanjo: Kanjo, wallet: ledger.WalletId, options: { signal: AbortSignal }) {
  const payees = new Set<ledger.WalletId>();
  let read = 0;
  try {
    for await (const { from, to, kind } of kanjo.payments({ wallet, ...options })) {
      if (from === wallet && (kind === "payment" || kind === "split")) payees.add(to);
      if (payees.size === RECENT_PAYEES_MAX || ++read === RECENT_PAYMENTS_READ) break;
    }
  } catch (error) {
    if (!(error instanceof ApiError && error.code === "dropped")) throw error;
  }
  return [...payees];
}
