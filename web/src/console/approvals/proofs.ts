/**
 * What an officer sees before signing. Every value here is proven from the pinned genesis, so a
 * node cannot show one action and have another approved.
 */

import {
  ApiError,
  balanceChanges,
  type BalanceChange,
  idKey,
  type Kanjo,
  KanjoError,
  ledger,
  locate,
  ProofError,
  tokenKey,
  userId,
  type Verified,
} from "@kanjo/sdk";
import type { Options, Row } from "../shared";

/** Proves a row, which is `null` if it does not exist. */
async function prove<Name extends ledger.Record["table"]>(
  kanjo: Kanjo,
  [table, key]: [ledger.Table, ledger.RowKey],
  options: Options,
) {
  const proof = await kanjo.proveItem(table, key, options);
  return { proof: proof as Verified, row: proof.fact.kind === "absence" ? null : (proof.fact.record as Row<Name>) };
}

function existing<T>(row: T | null, code: string): T {
  if (row === null) throw new KanjoError(code, "The ledger has no such row.");
  return row;
}

export const proveUser = async (kanjo: Kanjo, id: ledger.UserId, options: Options = {}) =>
  (await prove<"user">(kanjo, ["users", idKey(ledger.UserId.parse(id))], options)).row;

export const proveOwner = async (kanjo: Kanjo, wallet: ledger.WalletId) =>
  existing((await prove<"wallet">(kanjo, ["wallets", idKey(wallet)], {})).row, "unknown_wallet").owner;

/** Returns the name of a user or wallet. A wallet without one has that of its owner. */
export async function proveName(kanjo: Kanjo, id: string, options: Options): Promise<string | null> {
  const founder = kanjo.genesis.users.find(({ access }) => userId(kanjo.chain, access) === id);
  if (founder) return founder.name;
  const subject = id.startsWith("kjw1") ? { wallet: id } : { user: id };
  const { row: label } = await prove<"label">(kanjo, locate({ table: "label", subject } as Row<"label">), options);
  if (label?.metadata.name) return label.metadata.name;
  const wallet = "wallet" in subject && (await prove<"wallet">(kanjo, ["wallets", idKey(id)], options)).row;
  return (wallet && (await proveName(kanjo, wallet.owner, options))) || (label?.external_id ?? null);
}

const ROLES = {
  issue: "issuer",
  redeem: "issuer",
  book: "issuer",
  freeze: "freezer",
  unfreeze: "freezer",
  set_terms: "approver",
  reverse: "reverser",
  reverse_part: "reverser",
  seize: "reverser",
  set_policy: "governor",
  set_role: "governor",
  recover: "guardian",
  audit: "auditor",
  close_period: "accountant",
} as const satisfies Record<ledger.AdminAction["type"], ledger.Role>;

const TOKEN_ROLES = ["issuer", "freezer", "reverser", "approver", "governor", "auditor", "accountant"] as const;

/** The users who decide on an action. */
export interface Deciders {
  role: ledger.Role;
  /** Everyone who can approve. */
  holders: ledger.UserId[];
  /** How many of which users must approve. All of these rules must be met. */
  rules: Omit<ledger.Grant, "role">[];
}

/** Returns the roles whose decisions an action could undo. It needs as many approvals as each. */
function affectedRoles(action: ledger.AdminAction): readonly ledger.Role[] {
  if (action.type === "set_role" && action.grant.role !== "governor") return [action.grant.role];
  return action.type === "set_role" || action.type === "set_policy" ? TOKEN_ROLES : [];
}

/** Returns the roles that must approve too: the issuer for what creates money, and the accountant for a value date. */
async function proveFurtherRoles(kanjo: Kanjo, action: ledger.AdminAction, options: Options): Promise<ledger.Role[]> {
  if (action.type === "book") return action.value_date ? ["accountant"] : [];
  if (action.type === "set_terms" && action.credit) {
    const key = locate({ table: "terms", wallet: action.wallet, token: action.token } as Row<"terms">);
    return action.credit > ((await prove<"terms">(kanjo, key, options)).row?.credit ?? 0n) ? ["issuer"] : [];
  }
  if (action.type !== "set_policy") return [];
  const rules = (await prove<"token">(kanjo, ["tokens", tokenKey(action.token)], options)).row?.rules;
  const scheduled = rules?.scheduled_policy;
  const { supply_cap: cap, credit } = (scheduled && scheduled.from_ms <= Date.now() ? scheduled : rules)?.policy ?? {};
  const raisesCap = cap != null && (action.policy.supply_cap ?? cap + 1n) > cap;
  return raisesCap || (action.policy.credit && !credit) ? ["issuer"] : [];
}

type Scope = { user: ledger.UserId; token?: undefined } | { token: ledger.TokenId };

async function proveGrant(kanjo: Kanjo, scope: Scope, role: ledger.Role, options: Options) {
  const key = locate({ table: "authority", scope, role } as Row<"authority">);
  const { row } = await prove<"authority">(kanjo, key, options);
  if (row) return row;
  if (scope.token === undefined) return { holders: [], threshold: 1 };
  const token = await prove<"token">(kanjo, ["tokens", tokenKey(scope.token)], options);
  return { holders: [existing(token.row, "unknown_token").issuer], threshold: 1 };
}

export async function proveDeciders(kanjo: Kanjo, action: ledger.AdminAction, options: Options): Promise<Deciders> {
  const role = ROLES[action.type];
  const scope = action.type === "recover" ? { user: action.user } : { token: action.token };
  const grantsOf = (roles: readonly ledger.Role[]) =>
    Promise.all(roles.map((it) => proveGrant(kanjo, scope, it, options)));
  const own = await proveGrant(kanjo, scope, role, options);
  const stricter = (await grantsOf(affectedRoles(action)))
    .filter(({ threshold }) => threshold > own.threshold)
    .map(({ holders, threshold }) => ({ holders: [...new Set([...own.holders, ...holders])], threshold }));
  const rules = [own, ...stricter, ...(await grantsOf(await proveFurtherRoles(kanjo, action, options)))];
  if (action.type === "book" || action.type === "redeem")
    rules.push({ holders: [await proveOwner(kanjo, action.from)], threshold: 1 });
  return { role, holders: [...new Set(rules.flatMap(({ holders }) => holders))], rules };
}

/**
 * Returns how many of `users` count, and how many must, under the rule that lacks the most
 * approvals. Only those who still hold their role count.
 */
export function progressOf({ rules }: Deciders, users: ledger.UserId[]) {
  return rules
    .map(({ holders, threshold }) => ({ approvals: holders.filter((it) => users.includes(it)).length, threshold }))
    .reduce((a, b) => (b.threshold - b.approvals >= a.threshold - a.approvals ? b : a));
}

/** Returns when a user last revoked its standing authority, or `null` if it never has or may not be known to. */
async function proveRevokedAt(kanjo: Kanjo, user: ledger.UserId, options: Options): Promise<number | null> {
  try {
    return (await prove<"revocation">(kanjo, ["revocations", idKey(user)], options)).row?.revoked_ms ?? null;
  } catch (error) {
    // These proofs need the scope read-all. Without it, the approval is taken to stand.
    if (error instanceof ApiError && error.status === 403) return null;
    throw error;
  }
}

/**
 * Returns the approvals of an action that count. While it is open, the ledger ignores those of users who have
 * revoked their standing authority since its record was last written.
 */
export async function proveApprovals(
  kanjo: Kanjo,
  { id, links, status, approved_by }: Row<"action">,
  options: Options,
): Promise<ledger.UserId[]> {
  if (status === "done" || status === "rejected" || status === "expired") return approved_by;
  const revokedAt = await Promise.all(approved_by.map((user) => proveRevokedAt(kanjo, user, options)));
  if (revokedAt.every((time) => time === null)) return approved_by;
  const { at: written } = await kanjo.proveVersion("actions", idKey(id), links.version, options);
  // Times do not order the transactions of one block. Such an approval is taken to stand, so that an officer is
  // never told that a signature only counts when it executes the action.
  return approved_by.filter((_, index) => (revokedAt[index] ?? 0) <= written.time_ms);
}

/** A transaction that a reversal undoes or follows. */
export interface Reversed {
  proof: Verified<"transaction">;
  evidence: ledger.ReversalEvidence;
  /** Its changes of balances in the reversal's token. */
  changes: BalanceChange[];
}

async function proveReversed(
  kanjo: Kanjo,
  id: ledger.TransactionId,
  token: ledger.TokenId,
  options: Options,
): Promise<Reversed> {
  const proof = await kanjo.proveTransaction(id, options);
  const evidence = await kanjo.get(ledger.ReversalEvidence, `transactions/${id}/reversal-evidence`, {}, options);
  return { proof, evidence, changes: balanceChanges(proof.fact.receipt, evidence).filter((it) => it.token === token) };
}

async function proveAllReversed(kanjo: Kanjo, action: ledger.AdminAction, options: Options): Promise<Reversed[]> {
  if (action.type !== "reverse" && action.type !== "reverse_part") return [];
  const ids = action.type === "reverse" ? [...action.originals, ...(action.trail ?? [])] : action.transactions;
  const all = [];
  // One at a time, because an action can name hundreds.
  for (const id of ids) all.push(await proveReversed(kanjo, id, action.token, options));
  return all;
}

/** An action with everything that it refers to. */
export interface Dossier extends ledger.ActionRequest {
  /** The proof of the action's record, or for a draft that of its subject. */
  proof: Verified;
  deciders: Deciders;
  /** The transactions of a reversal, in the action's order: the originals come before the trail. */
  reversed: Reversed[];
}

/** Proves a recorded action. Its `approved_by` has only the approvals that count. */
export async function proveAction(kanjo: Kanjo, id: string, options: Options): Promise<Dossier & Row<"action">> {
  const { proof, row } = await prove<"action">(kanjo, ["actions", idKey(ledger.ActionId.parse(id))], options);
  const record = existing(row, "unknown_action");
  const deciders = await proveDeciders(kanjo, record.action, options);
  const approved_by = await proveApprovals(kanjo, record, options);
  return { ...record, approved_by, proof, deciders, reversed: await proveAllReversed(kanjo, record.action, options) };
}

async function proveSubject(kanjo: Kanjo, { token, target }: { token: ledger.TokenId; target: ledger.FreezeTarget }) {
  const [kind, key] =
    target === "token"
      ? (["token", tokenKey(token)] as const)
      : "user" in target
        ? (["user", idKey(target.user)] as const)
        : (["wallet", idKey(target.wallet)] as const);
  const { proof, row } = await prove(kanjo, [`${kind}s`, key], {});
  return existing(row && proof, `unknown_${kind}`);
}

/** Returns the transaction of a payment's id, or the id of a transaction as it is. */
export const transactionOf = (id: string) => id.split("-")[0]!;

/**
 * Returns a payment of a transaction. A capture's operation names neither payer nor payee, so the node says who
 * they are. That must agree with the proven operation and changes, and the ledger checks it again.
 */
async function paymentOf(kanjo: Kanjo, { proof, changes }: Reversed, id: string) {
  const payment = await kanjo.payment(id).catch((error: unknown) => {
    if (!(error instanceof ApiError && [400, 404].includes(error.status))) throw error;
    throw new KanjoError("not_one_payment", "A transaction is not a single payment.");
  });
  const { from, to, operation } = payment;
  const isNamed = payment.id === id || transactionOf(payment.id) === id;
  const signed = { from, to, ...proof.fact.transaction.body.operations[operation] };
  const hasChanged = (wallet: ledger.WalletId) => changes.some((it) => it.wallet === wallet);
  // A payer at another bank has paid in another token.
  const hasPaid = payment.payer_token !== null || hasChanged(from);
  if (isNamed && signed.from === from && signed.to === to && hasPaid && hasChanged(to)) return payment;
  throw new ProofError("value_mismatch", "The node's payment differs from its proven transaction.");
}

/** Returns the wallets through which a trail of payments, oldest first, passed `amount`, and its first payment's number. */
async function pathOf(kanjo: Kanjo, trail: Reversed[], named: string[], amount: bigint) {
  const hops: ledger.PaymentView[] = [];
  for (const it of trail) {
    const { id } = it.proof.fact.receipt;
    hops.push(await paymentOf(kanjo, it, named.find((payment) => transactionOf(payment) === id) ?? id));
  }
  if (hops.slice(1).some(({ from }, index) => from !== hops[index]!.to))
    throw new KanjoError("broken_trail", "A payment does not start where the previous one ended.");
  const first = hops[0]!;
  if (amount > first.amount - first.refunded - first.reversed)
    throw new KanjoError("reversal_exceeds_payment", "Less is left of the payment.");
  return { wallets: [first.from, ...hops.map(({ to }) => to)], posting: Number(first.id.split("-")[1]) };
}

/**
 * Proves the subject of a request that is about to be signed, and orders a reversal as the ledger requires.
 * For a partial reversal, `named` says which payment is meant in a transaction that made several.
 */
export async function proveDraft(kanjo: Kanjo, request: ledger.ActionRequest, named: string[]): Promise<Dossier> {
  const { action } = request;
  const deciders = await proveDeciders(kanjo, action, {});
  if ("target" in action) return { ...request, deciders, reversed: [], proof: await proveSubject(kanjo, action) };
  if (action.type === "close_period") {
    const proof = await proveSubject(kanjo, { token: action.token, target: "token" });
    return { ...request, deciders, reversed: [], proof };
  }
  if (action.type === "seize") {
    const { token, from, to } = action;
    await proveSubject(kanjo, { token, target: { wallet: to } });
    return {
      ...request,
      deciders,
      reversed: [],
      proof: await proveSubject(kanjo, { token, target: { wallet: from } }),
    };
  }
  if (action.type !== "reverse" && action.type !== "reverse_part") throw new TypeError(`cannot draft ${action.type}`);
  const all = await proveAllReversed(kanjo, action, {});
  if (all.some(({ changes }) => changes.length === 0))
    throw new KanjoError("nothing_moved", "A transaction moved nothing in this token.");
  const oldestFirst = ({ proof: { fact: a } }: Reversed, { proof: { fact: b } }: Reversed) =>
    a.record.height - b.record.height || a.record.position - b.record.position;
  const ids = (list: Reversed[]) => list.map(({ proof }) => proof.fact.receipt.id);
  if (action.type === "reverse_part") {
    const reversed = all.sort(oldestFirst);
    const ordered = {
      ...action,
      transactions: ids(reversed),
      ...(await pathOf(kanjo, reversed, named, action.amount)),
    };
    return { ...request, action: ordered, deciders, reversed, proof: reversed[0]!.proof as Verified };
  }
  const [originals, trail] = [
    all.slice(0, action.originals.length).sort(oldestFirst).reverse(),
    all.slice(action.originals.length).sort(oldestFirst),
  ];
  const ordered = { ...action, originals: ids(originals), trail: ids(trail) };
  return {
    ...request,
    action: ordered,
    deciders,
    reversed: [...originals, ...trail],
    proof: originals[0]!.proof as Verified,
  };
}

/** Returns whether the approvals of `users` execute the action, and the evidence that they then carry. */
export function effectOf({ deciders, reversed }: Dossier, users: ledger.UserId[]) {
  const { approvals, threshold } = progressOf(deciders, users);
  const executes = approvals >= threshold;
  return { executes, missing: threshold - approvals, evidence: executes ? reversed.map((it) => it.evidence) : [] };
}
