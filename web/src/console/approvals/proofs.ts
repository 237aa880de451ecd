/**
 * What an officer sees before signing. Every value here is proven from the pinned genesis, so a
 * node cannot show one action and have another approved.
 */

import {
  balanceChanges,
  type BalanceChange,
  idKey,
  type Kanjo,
  KanjoError,
  ledger,
  locate,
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
  freeze: "freezer",
  unfreeze: "freezer",
  set_terms: "approver",
  reverse: "reverser",
  set_policy: "governor",
  set_role: "governor",
  recover: "guardian",
  audit: "auditor",
} as const satisfies Record<ledger.AdminAction["type"], ledger.Role>;

/** The users who decide on an action, and how many of them must approve it. */
export type Deciders = ledger.Grant;

/** Returns the role that an action needs, and where. */
export const authorityOf = (action: ledger.AdminAction) => ({
  role: ROLES[action.type],
  scope: action.type === "recover" ? { user: action.user } : { token: action.token },
});

export async function proveDeciders(
  kanjo: Kanjo,
  { role, scope }: ReturnType<typeof authorityOf>,
  options: Options,
): Promise<Deciders> {
  const { row } = await prove<"authority">(
    kanjo,
    locate({ table: "authority", scope, role } as Row<"authority">),
    options,
  );
  if (row) return row;
  if (scope.token === undefined) return { role, holders: [], threshold: 1 };
  const token = await prove<"token">(kanjo, ["tokens", tokenKey(scope.token)], options);
  return { role, holders: [existing(token.row, "unknown_token").issuer], threshold: 1 };
}

/** Returns how many of `users` count towards the threshold: those who still hold the role. */
export const approvalsOf = ({ holders }: Deciders, users: ledger.UserId[]) =>
  holders.filter((it) => users.includes(it)).length;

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
  if (action.type !== "reverse") return [];
  const all = [];
  // One at a time, because an action can name hundreds.
  for (const id of [...action.originals, ...(action.trail ?? [])])
    all.push(await proveReversed(kanjo, id, action.token, options));
  return all;
}

/** An action with everything that it refers to. */
export interface Dossier extends ledger.ActionRequest {
  /** The proof of the action's record, or for a draft that of its subject. */
  proof: Verified;
  deciders: Deciders;
  /** The originals of a reversal, and then its trail. */
  reversed: Reversed[];
}

/** Proves a recorded action. */
export async function proveAction(kanjo: Kanjo, id: string, options: Options): Promise<Dossier & Row<"action">> {
  const { proof, row } = await prove<"action">(kanjo, ["actions", idKey(ledger.ActionId.parse(id))], options);
  const record = existing(row, "unknown_action");
  const deciders = await proveDeciders(kanjo, authorityOf(record.action), options);
  return { ...record, proof, deciders, reversed: await proveAllReversed(kanjo, record.action, options) };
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

/** Proves the subject of a request that is about to be signed, and orders a reversal as the ledger requires. */
export async function proveDraft(kanjo: Kanjo, request: ledger.ActionRequest): Promise<Dossier> {
  const { action } = request;
  const deciders = await proveDeciders(kanjo, authorityOf(action), {});
  if ("target" in action) return { ...request, deciders, reversed: [], proof: await proveSubject(kanjo, action) };
  if (action.type !== "reverse") throw new TypeError(`cannot draft ${action.type}`);
  const all = await proveAllReversed(kanjo, action, {});
  if (all.some(({ changes }) => changes.length === 0))
    throw new KanjoError("nothing_moved", "A transaction moved nothing in this token.");
  const oldestFirst = ({ proof: { fact: a } }: Reversed, { proof: { fact: b } }: Reversed) =>
    a.record.height - b.record.height || a.record.position - b.record.position;
  const [originals, trail] = [
    all.slice(0, action.originals.length).sort(oldestFirst).reverse(),
    all.slice(action.originals.length).sort(oldestFirst),
  ];
  const ids = (list: Reversed[]) => list.map(({ proof }) => proof.fact.receipt.id);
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
  const executes = approvalsOf(deciders, users) >= deciders.threshold;
  return { executes, evidence: executes ? reversed.map((it) => it.evidence) : [] };
}
