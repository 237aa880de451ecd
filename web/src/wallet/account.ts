/** The signed-in user, and what the pages read and submit for it. Every row shown is proven. */

import {
  ApiError,
  guardiansKey,
  idKey,
  type Kanjo,
  KanjoError,
  keysOf,
  ledger,
  ProofError,
  type Session,
  stringify,
  type TransactionBuilder,
} from "@kanjo/sdk";
import { useMutation } from "@tanstack/react-query";
import { createContext, use } from "react";
import { useKanjo } from "@/app/connection";
import { refresh, useLedger } from "@/app/queries";
import { walletOf } from "@/components/values";
import { isOutage } from "@/components/states";
import { readPaidToken, readSeen, type Seen, writeSeen } from "./storage";

export interface Owner {
  session: Session;
  user: ledger.UserId;
  wallet: ledger.WalletId;
  access: ledger.Access;
  /** Ends the session in this page. */
  lock(): void;
}

export const OwnerContext = createContext<Owner | null>(null);

export const useOwner = () => use(OwnerContext)!;

/**
 * Throws if this browser has seen a later state of the rows. An old proof stays true, so a node could
 * replay it to bring back a removed key, or to make a balance seem to rise. An honest node may lag too.
 */
function ensureNewest(id: ledger.UserId | ledger.WalletId, proven: Seen): void {
  const seen = readSeen(id);
  if (!seen || proven.height > seen.height) writeSeen(id, proven);
  else if (proven.version < seen.version) throw new KanjoError("behind", "The node's answer is out of date.");
}

/** Returns the user's current record. Throws `session_ended` unless it has the session's passkey. */
export async function proveUser({ kanjo, user, passkey }: Session): Promise<ledger.UserRecord> {
  const ended = new KanjoError("session_ended", "The session has ended.");
  const { fact, at } = await kanjo.proveRow("users", idKey(user)).catch((error) => {
    throw error instanceof ApiError && [401, 404].includes(error.status) ? ended : error;
  });
  if (fact.kind !== "state" || fact.record.table !== "user") throw ended;
  ensureNewest(user, { height: at.height, version: fact.record.version });
  if (!keysOf(fact.record.access).includes(passkey.publicKey)) throw ended;
  return fact.record;
}

/** Starts a transaction that this phone's passkey signs. */
export function transaction({ session, user, access }: Owner): TransactionBuilder {
  if ("shared" in access && access.shared.threshold > 1)
    throw new KanjoError("several_keys", "Several keys must sign.");
  return session.kanjo.account(session.passkey, { user, access }).transaction();
}

/** Submits a change of keys or guardians, or cancels a request. Unlike a payment, it does no harm if it is repeated. */
export function useChange(onDone?: () => void) {
  const owner = useOwner();
  return useMutation({
    mutationFn: async (build: (builder: TransactionBuilder, record: ledger.UserRecord) => TransactionBuilder) => {
      const record = await proveUser(owner.session);
      return build(transaction({ ...owner, access: record.access }), record).submit();
    },
    onSettled: refresh,
    onSuccess: onDone,
  });
}

export function useBalances() {
  const { wallet } = useOwner();
  async function read(kanjo: Kanjo, options: { signal: AbortSignal }) {
    const proof = await kanjo.proveWallet(wallet, options);
    const version = statesOf(proof).reduce((sum, state) => sum + state.version, 0);
    ensureNewest(wallet, { height: proof.at.height, version });
    return proof;
  }
  return useLedger(["phone", "balances", wallet], read, { live: true });
}

/**
 * Returns the order of balances: the token last paid with, those of the genesis by use, and the others
 * by age. So a stranger cannot put a token of its own first by sending it.
 */
export function useBalanceOrder() {
  const [{ genesis }, paid] = [useKanjo(), readPaidToken(useOwner().user)];
  const rank = ({ token }: ledger.WalletStateRecord) =>
    token === paid ? -1 : token > genesis.tokens.length ? token : 0;
  return (a: ledger.WalletStateRecord, b: ledger.WalletStateRecord) =>
    rank(a) - rank(b) || b.version - a.version || b.token - a.token;
}

export const statesOf = ({ fact }: Awaited<ReturnType<Kanjo["proveWallet"]>>) =>
  fact.kind === "wallet" ? fact.states : [];

export const balanceOf = ({ balance_minor: balance, extra }: ledger.WalletStateRecord) =>
  balance - (extra?.overdraft_minor ?? 0n);

/** Includes the money on hold, so that it does not rise when a hold is released. */
export const bookedOf = (state: ledger.WalletStateRecord) => balanceOf(state) + (state.extra?.reserved_minor ?? 0n);

/**
 * Proves a payment's posting from this wallet's statement of that day, because a payee may not read
 * the payer's whole transaction. Throws `ProofError` if the node has reported anything else.
 */
export function usePaymentProof(payment: ledger.PaymentView, request?: ledger.PaymentRequestId) {
  const [{ wallet }, { id, time_ms, token, from, to, amount_minor: amount, reference }] = [useOwner(), payment];
  const reported = stringify([id, time_ms, token, from, to, amount, reference]);
  async function read(kanjo: Kanjo, options: { signal: AbortSignal }) {
    const day = new Date(time_ms).toISOString().slice(0, 10);
    const proof = await kanjo.proveStatement(wallet, { token, from: day, to: day, timeZone: "UTC", ...options });
    if (proof.at.height < payment.height) throw new KanjoError("behind", "The node's answer is out of date.");
    const isProven = proof.fact.lines.some(({ transaction, number, time_ms, posting: it }) => {
      const terms = [it.token, walletOf(it.from), walletOf(it.to), it.amount_minor, it.reference];
      const isForRequest = !request || (it.item && "request" in it.item && it.item.request === request);
      return isForRequest && stringify([`${transaction}-${number}`, time_ms, ...terms]) === reported;
    });
    if (!isProven) throw new ProofError("value_mismatch", "The wallet's statement has no such payment.");
    return proof;
  }
  return useLedger(["phone", "payment-proof", wallet, reported, request], read, {
    immutable: true,
    enabled: payment.failure === null,
    live: ({ error }) => isOutage(error),
  });
}

/** Returns a user's guardians, or `null` if it has none or they may not be read. */
export function useGuardians(user: ledger.UserId) {
  return useLedger(["phone", "guardians", user], async (kanjo, options) => {
    // A session may not prove the absence of this row.
    const listed = (await listAll(kanjo, "authorities", user, options)).some((it) => wardOf(it) === user);
    return listed ? proveGuardians(kanjo, user, options) : null;
  });
}

export async function proveGuardians(kanjo: Kanjo, user: ledger.UserId, options: { signal: AbortSignal }) {
  const { fact } = await kanjo.proveRow("authorities", guardiansKey(user), options);
  const role = fact.kind === "state" && fact.record.table === "authority" ? fact.record : null;
  return role?.holders.length ? role : null;
}

/** Returns the user whose guardians a row names. */
export const wardOf = (record: ledger.Record) =>
  record.table === "authority" && record.role === "guardian" && "user" in record.scope ? record.scope.user : null;

/** Reads all pages, so that a guardian cannot bury a recovery under newer rows. */
export async function listAll(kanjo: Kanjo, table: ledger.Table, of: ledger.UserId, options: { signal: AbortSignal }) {
  const records: ledger.Record[] = [];
  let cursor: string | null = null;
  do {
    let page: ledger.RecordPage;
    try {
      page = await kanjo.get(ledger.RecordPage, `records/${table}`, { of, cursor, limit: 256 }, options);
    } catch (error) {
      // A node without old blocks has listed every row that is not retired.
      if (cursor && error instanceof ApiError && error.code === "dropped") break;
      throw error;
    }
    records.push(...page.records.map(({ record }) => record));
    cursor = page.next_cursor;
  } while (cursor);
  return records;
}

export type Recovery = ledger.ActionRecord & { action: { type: "recover" } };

export type GuardianChange = ledger.ActionRecord & { action: { type: "set_guardians" } };

function isOpen(
  record: ledger.Record,
  type: string,
  user: ledger.UserId,
): record is ledger.Record & ledger.ActionRecord {
  if (record.table !== "action" || record.action.type !== type) return false;
  if (!("user" in record.action) || record.action.user !== user) return false;
  return typeof record.status === "object" || (record.status === "proposed" && record.expires_ms > Date.now());
}

/** Returns the open actions of one type on a user. Each is proven, but not that there are no others. */
function useOpenActions<Action extends Recovery | GuardianChange>(type: Action["action"]["type"], user: ledger.UserId) {
  async function read(kanjo: Kanjo, options: { signal: AbortSignal }) {
    const actions: ledger.ActionRecord[] = [];
    for (const listed of await listAll(kanjo, "actions", user, options)) {
      if (!isOpen(listed, type, user)) continue;
      const { fact } = await kanjo.proveRow("actions", idKey(listed.id), options);
      if (fact.kind === "state" && isOpen(fact.record, type, user)) actions.push(fact.record);
    }
    return actions as Action[];
  }
  return useLedger(["phone", type, user], read, { live: true });
}

export const useRecoveries = (user: ledger.UserId) => useOpenActions<Recovery>("recover", user);
export const useGuardianChanges = (user: ledger.UserId) => useOpenActions<GuardianChange>("set_guardians", user);
