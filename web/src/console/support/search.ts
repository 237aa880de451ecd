/** Finds customers, payments and holds by any id that a customer can quote. */

import { ApiError, type Kanjo, ledger, userId } from "@kanjo/sdk";
import type { Options } from "../shared";

export type Item = ledger.PaymentView | ledger.HoldView;

const MATCHES_MAX = 20;
/** The most payments that a split makes. */
const PARTS_MAX = 64;

/** Splits an external id from the id of the user who assigned it, which may follow after a space. */
export function parseLabel(text: string) {
  const [, external_id = text, namespace] = /^(.+?)\s+(kju1\w+)$/.exec(text) ?? [];
  return { external_id, namespace };
}

export const isAmbiguous = (error: unknown) => error instanceof ApiError && error.field === "namespace";

/** Returns the id if the text is one of this kind. */
function idOf(codec: { parse(json: unknown): string }, text: string): string | null {
  try {
    return codec.parse(text.toLowerCase());
  } catch {
    return null;
  }
}

function orNull<T>(read: Promise<T>): Promise<T | null> {
  return read.catch((error: unknown) => {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  });
}

/** Returns the payments, refunds or hold that have this id, or that the transaction or request with this id made. */
async function itemsWithId(kanjo: Kanjo, text: string, options: Options): Promise<(Item | null)[]> {
  const codecs = [ledger.PendingId, ledger.PaymentRequestId, ledger.PaymentId, ledger.TransactionId];
  const [hold, request, payment, transaction] = codecs.map((codec) => idOf(codec, text));
  if (hold) return [await orNull(kanjo.hold(hold, options))];
  if (request) return [(await orNull(kanjo.paymentRequest(request, options)))?.payment ?? null];
  if (payment) return [await orNull(kanjo.payment(payment, options))];
  const view = transaction && (await orNull(kanjo.transaction(transaction, options)));
  if (!view) return [];
  const idsOf = (it: ledger.JournalEntry) => it.payment_id ?? (it.kind === "refund" ? `${view.id}-${it.posting}` : []);
  const ids = view.result === "ok" ? view.entries.flatMap(idsOf) : [`${view.id}-0`];
  return Promise.all([...new Set(ids)].slice(0, PARTS_MAX).map((id) => orNull(kanjo.payment(id, options))));
}

export async function search(kanjo: Kanjo, text: string, options: Options) {
  const [label, notes] = [{ ...parseLabel(text), limit: MATCHES_MAX }, new Set<"ambiguous" | "truncated">()];
  // A text that cannot be an external id matches none.
  const find = <T>(codec: { parse(json: unknown): T }, path: string, filter = {}) =>
    kanjo.get(codec, path, { ...label, ...filter }, options).catch((error: unknown) => {
      if (!(error instanceof ApiError && error.status === 400)) throw error;
      if (isAmbiguous(error)) notes.add("ambiguous");
      return null;
    });
  const [user, wallet] = [idOf(ledger.UserId, text), idOf(ledger.WalletId, text)];
  const [byId, account, users, wallets, payments, failures, holds] = await Promise.all([
    itemsWithId(kanjo, text, options),
    user ? orNull(kanjo.user(user, options)) : wallet ? orNull(kanjo.wallet(wallet, options)) : null,
    find(ledger.UserPage, "users"),
    find(ledger.WalletPage, "wallets"),
    find(ledger.PaymentPage, "payments"),
    find(ledger.PaymentPage, "payments", { status: "failed" }),
    find(ledger.HoldPage, "holds"),
  ]);
  if (users?.next_cursor || wallets?.next_cursor || failures?.next_cursor) notes.add("truncated");
  const owners = new Set(users?.users.map((it) => it.id));
  const founder = kanjo.genesis.users.find(({ name }) => name === text);
  const others = wallets?.wallets.filter((it) => !owners.has(it.owner)) ?? [];
  const items = [byId, holds?.holds, payments?.payments, failures?.payments].flat();
  // Anyone can use another's id as an external id, so an account's own id matches only that account.
  const customers: { id: string; label: ledger.LabelView | null }[] = account
    ? [account]
    : [
        ...(founder ? [{ id: userId(kanjo.chain, founder.access), label: null }] : []),
        ...(users?.users ?? []),
        ...others,
      ];
  return { account, customers, items: items.filter((it) => !!it), notes: [...notes] };
}
