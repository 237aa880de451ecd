/**
 * What an officer sees before signing. Every value here is proven from the pinned genesis, so a
 * node cannot show one action and have another approved.
 */

import {
  ApiError,
  idKey,
  type Kanjo,
  KanjoError,
  ledger,
  locate,
  ProofError,
  provenPostings,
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
  reinstate: "reverser",
  cancel_claim: "reverser",
  seize: "reverser",
  set_policy: "governor",
  set_role: "governor",
  recover: "guardian",
  set_guardians: "guardian",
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
  if (action.type === "book" || action.type === "reverse" || action.type === "reinstate") {
    const dating: ledger.Role[] = action.value_date ? ["accountant"] : [];
    return "overdraw" in action && action.overdraw?.length ? ["issuer", ...dating] : dating;
  }
  if (action.type === "set_terms" && action.credit_minor) {
    const key = locate({ table: "terms", wallet: action.wallet, token: action.token } as Row<"terms">);
    return action.credit_minor > ((await prove<"terms">(kanjo, key, options)).row?.credit_minor ?? 0n)
      ? ["issuer"]
      : [];
  }
  if (action.type !== "set_policy") return [];
  const rules = (await prove<"token">(kanjo, ["tokens", tokenKey(action.token)], options)).row?.rules;
  const scheduled = rules?.scheduled_policy;
  const { supply_cap_minor: cap, credit } =
    (scheduled && scheduled.from_ms <= Date.now() ? scheduled : rules)?.policy ?? {};
  const raisesCap = cap != null && (action.policy.supply_cap_minor ?? cap + 1n) > cap;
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
  const scope = "user" in action ? { user: action.user } : { token: action.token };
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

/** Returns the transaction of a payment's id, or the id of a transaction as it is. */
export const transactionOf = (id: string) => id.split("-")[0]!;

/** Returns the wallet that pays or is paid through an account, at any bank and on any ledger. */
export function partyOf(account: ledger.Account): ledger.WalletId | undefined {
  if (typeof account === "string" || "netting" in account) return undefined;
  if ("remote" in account) return account.remote.wallet ?? undefined;
  return "interbank" in account ? account.interbank.wallet : "balance" in account ? account.balance : account.reserved;
}

/** Returns the payments that an action reverses, follows, reinstates or makes good. */
export function partsOf(action: ledger.AdminAction): ledger.PaymentPart[] {
  if (action.type === "reverse") return [...action.payments, ...(action.trail ?? [])];
  if (action.type === "reinstate") return action.payments;
  return action.type === "seize" && action.loss && "payment" in action.loss ? [action.loss] : [];
}

/** A transaction of which an action names payments. */
export interface Reversed {
  proof: Verified<"transaction">;
  evidence: ledger.ReversalEvidence;
  /** Its postings by their ids. */
  postings: Map<string, ledger.Posting>;
}

async function provePostings(kanjo: Kanjo, id: ledger.TransactionId, options: Options): Promise<Reversed> {
  const proof = await kanjo.proveTransaction(id, options);
  const evidence = await kanjo.get(ledger.ReversalEvidence, `transactions/${id}/reversal-evidence`, {}, options);
  const numbered = [...provenPostings(proof.fact.receipt, evidence)];
  return { proof, evidence, postings: new Map(numbered.map(([number, it]) => [`${id}-${number}`, it])) };
}

/** Proves the payments that an action names, and drops the rest of their transactions' evidence. */
async function proveAllReversed(kanjo: Kanjo, action: ledger.AdminAction, options: Options): Promise<Reversed[]> {
  const named = new Set(partsOf(action).map(({ payment }) => payment));
  const all = [];
  // One at a time, because an action can name hundreds.
  for (const id of new Set([...named].map(transactionOf))) {
    const { proof, evidence, postings } = await provePostings(kanjo, id, options);
    const missing = new Set([...named].filter((it) => transactionOf(it) === id));
    const states = evidence.states.filter(
      ({ postings }) => postings.filter(({ number }) => missing.delete(`${id}-${number}`)).length > 0,
    );
    if (missing.size > 0) throw new ProofError("wrong_record", "The evidence lacks a payment of the action.");
    const own = new Map([...postings].filter(([payment]) => named.has(payment)));
    all.push({ proof, evidence: { ...evidence, states }, postings: own });
  }
  return all;
}

/** An action with everything that it refers to. */
export interface Dossier extends ledger.ActionRequest {
  /** The proof of the action's record, or for a draft that of its subject. */
  proof: Verified;
  deciders: Deciders;
  /** The transactions of the action's payments, in its order. */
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

/** Returns the action that imposed the freeze on a target. Throws unless exactly one is in force. */
export async function proveOnlyFreeze(kanjo: Kanjo, token: ledger.TokenId, target: ledger.FreezeTarget) {
  const { row } = await prove<"freeze">(kanjo, locate({ table: "freeze", token, target } as Row<"freeze">), {});
  const [first, second] = row?.freezes.filter(({ until_ms }) => until_ms === null || until_ms >= Date.now()) ?? [];
  if (second) throw new KanjoError("ambiguous_freeze", "The target has several freezes.");
  return existing(first?.action ?? null, "not_frozen");
}

function isReversible({ kind, from, to }: ledger.Posting): boolean {
  const paysWallet = typeof to !== "string" && "balance" in to;
  const isFinal = ["reversal", "claim", "bridge", "return"].includes(kind);
  return paysWallet && !isFinal && ![undefined, partyOf(to)].includes(partyOf(from));
}

/** Returns the reversible postings in `token` for each id of a transaction or payment, oldest first. */
async function reversibleOf(kanjo: Kanjo, token: ledger.TokenId, ids: string[]) {
  const all = [];
  for (const id of ids) {
    const { proof, postings } = await provePostings(kanjo, transactionOf(id), {});
    const named = [...postings].filter(([payment, it], index, list) => {
      const cause = it.kind === "fee" ? list[index - 1]![1] : it;
      return [payment, transactionOf(payment)].includes(id) && it.token === token && [it, cause].every(isReversible);
    });
    if (named.length === 0) throw new KanjoError("nothing_moved", "A transaction moved nothing in this token.");
    if (named.filter(([, it]) => it.kind === "order").length > 1)
      throw new KanjoError("not_one_payment", "A transaction settled the orders of several users.");
    all.push({ named, ...proof.fact.record });
  }
  return all.sort((a, b) => a.height - b.height || a.position - b.position).map(({ named }) => named);
}

/** Returns what a reversal names: all payments of the transactions or, with an amount, one of each. */
export async function planReversal(
  kanjo: Kanjo,
  token: ledger.TokenId,
  { originals, trail, amount }: { originals: string[]; trail: string[]; amount: bigint | null },
) {
  if (amount === null) {
    const whole = async (ids: string[]) =>
      (await reversibleOf(kanjo, token, ids)).flat().map(([payment]) => ({ payment, amount_minor: amount }));
    return { payments: await whole(originals), trail: await whole(trail) };
  }
  const hops = (await reversibleOf(kanjo, token, [...originals, ...trail])).map((named) => {
    const [only, other] = named.filter(([, it]) => it.kind !== "fee");
    if (!only || other) throw new KanjoError("not_one_payment", "A transaction is not a single payment.");
    return only;
  });
  if (hops.slice(1).some(([, { from }], index) => partyOf(from) !== partyOf(hops[index]![1].to)))
    throw new KanjoError("broken_trail", "A payment does not start where the previous one ended.");
  const [id, { kind }] = hops[0]!;
  // Only payments and refunds have a status. The ledger checks the amount of the others.
  const first = ["interest", "seizure", "charge", "recall"].includes(kind) ? null : await kanjo.payment(id);
  if (first && amount > first.amount_minor - first.refunded_minor - first.reversed_minor)
    throw new KanjoError("reversal_exceeds_payment", "Less is left of the payment.");
  const parts = hops.map(([payment]) => ({ payment, amount_minor: amount }));
  return { payments: parts.slice(0, 1), trail: parts.slice(1) };
}

/** Proves the subject of a request that is about to be signed. */
export async function proveDraft(kanjo: Kanjo, request: ledger.ActionRequest): Promise<Dossier> {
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
  if (action.type !== "reverse") throw new TypeError(`cannot draft ${action.type}`);
  const reversed = await proveAllReversed(kanjo, action, {});
  return { ...request, deciders, reversed, proof: reversed[0]!.proof as Verified };
}

/** Returns whether the approvals of `users` execute the action, and the evidence that they then carry. */
export function effectOf({ deciders, reversed }: Dossier, users: ledger.UserId[]) {
  const { approvals, threshold } = progressOf(deciders, users);
  const executes = approvals >= threshold;
  return { executes, missing: threshold - approvals, evidence: executes ? reversed.map((it) => it.evidence) : [] };
}
