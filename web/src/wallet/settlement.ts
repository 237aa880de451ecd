/**
 * Learns the outcome of a payment without ever paying twice.
 *
 * A payment is signed once, and stored before it is sent. Until its outcome is certain, only those
 * bytes are sent again, also after a reload, and the wallet signs no other payment.
 */

import { FailedError, type Kanjo, KanjoError, type ledger, RefusedError, SignedTransaction } from "@kanjo/sdk";
import { addPayee, readPayment, writePayment } from "./storage";

export type Outcome =
  /** The ledger has recorded it. `error` is absent if it succeeded. */
  | { state: "recorded"; error?: FailedError }
  /** The ledger has not recorded it, and never will. */
  | { state: "refused"; error: RefusedError }
  | { state: "unknown" };

/** By how much this phone's clock may be ahead of the ledger's. */
const CLOCK_MARGIN_MS = 10 * 60_000;

/** The payments that no attempt can have delivered. */
const unsent = new Set<ledger.TransactionId>();

/** Stores a payment. Throws if another tab has one in doubt. */
export function begin(payment: SignedTransaction): void {
  if (readPayment(payment.body.author)) throw new KanjoError("payment_in_doubt", "Another payment is on its way.");
  writePayment(payment.body.author, payment);
  unsent.add(payment.id);
}

/** Returns whether a refusal of a repeat means that no earlier attempt can still be recorded. */
function isOver({ body }: SignedTransaction, { code }: RefusedError): boolean {
  const haveKeysChanged = ["bad_signature", "signature_count", "unknown_key"].includes(code);
  return code === "expired" || (haveKeysChanged && Date.now() > body.valid_until_ms + CLOCK_MARGIN_MS);
}

async function attempt(kanjo: Kanjo, payment: SignedTransaction): Promise<Outcome> {
  const isFirst = unsent.delete(payment.id);
  try {
    // A copy, because the client would hide the refusal of a transaction that it once left in doubt.
    await kanjo.submit(SignedTransaction.fromJSON(payment.toJSON()));
    return { state: "recorded" };
  } catch (error) {
    if (!(error instanceof RefusedError)) throw error;
    if (!isFirst && (await kanjo.outcome(payment.id))) return { state: "recorded" };
    return isFirst || isOver(payment, error) ? { state: "refused", error } : { state: "unknown" };
  }
}

/** Sends a stored payment, and forgets it once its outcome is certain. */
export async function settle(kanjo: Kanjo, payment: SignedTransaction): Promise<Outcome> {
  const outcome = await attempt(kanjo, payment).catch((error): Outcome =>
    error instanceof FailedError ? { state: "recorded", error } : { state: "unknown" },
  );
  const { author, operations } = payment.body;
  if (outcome.state !== "unknown" && readPayment(author)?.id === payment.id) writePayment(author, null);
  const paid = operations.find((it) => it.type === "transfer" || it.type === "pay_request");
  if (paid && outcome.state === "recorded" && !outcome.error) addPayee(author, paid.to);
  return outcome;
}
