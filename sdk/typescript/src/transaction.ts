/** Signed transactions and their receipts. */

import { encode, parseJson, stringify } from "./codec.js";
import type { ContractCall } from "./contract.js";
import { digest, itemId, userId, walletId } from "./ids.js";
import * as ledger from "./ledger.js";

/** The outcome of a transaction that is final. */
export interface Receipt {
  /**
   * The id of the recorded transaction. After a replay, that is the first one with the idempotency
   * key.
   */
  id: ledger.TransactionId;
  height: number;
  position: number;
  /** Whether an earlier call recorded it, so that this one changed nothing. */
  replayed: boolean;
  /**
   * The users, wallets, holds, payment requests and other items that it created. Empty in a look-up.
   */
  created: ledger.Created[];
  /** Its deployments and calls. Absent in a look-up, and if they could not be read afterwards. */
  calls?: ContractCall[];
  /** What it sent over bridges. Absent like `calls`. */
  transfers?: ledger.BridgeTransferRecord[];
}

/** Returns the digest that the signers of a parsed body sign. */
export function transactionId(body: ledger.TransactionBody): ledger.TransactionId {
  return digest("kanjo/tx-id/v1", encode(ledger.TransactionBody, body));
}

/**
 * A transaction that is ready to submit. Submitting it any number of times records it at most once.
 */
export class SignedTransaction {
  readonly id: ledger.TransactionId;
  readonly body: Readonly<ledger.TransactionBody>;
  readonly signatures: readonly ledger.KeySignature[];
  /** The canonical binary encoding. */
  readonly bytes: Uint8Array;

  /** @internal */
  constructor(signed: ledger.SignedTransaction, id = transactionId(signed.body)) {
    this.id = id;
    ({ body: this.body, signatures: this.signatures } = signed);
    this.bytes = encode(ledger.SignedTransaction, signed);
  }

  /** Restores a transaction from the result of `JSON.stringify`, or from the ledger's JSON form. */
  static fromJSON(json: string | object): SignedTransaction {
    return new SignedTransaction(parseJson("transaction", ledger.SignedTransaction, json));
  }

  toJSON(): object {
    return JSON.parse(stringify({ body: this.body, signatures: this.signatures }));
  }
}

const ITEMS: Partial<Record<ledger.Operation["type"], [ledger.ItemKind, prefix: string]>> = {
  reserve: ["pending", "kjp"],
  propose_bundle: ["bundle", "kjb"],
  schedule: ["schedule", "kjs"],
  action: ["action", "kja"],
  request_payment: ["payment_request", "kjr"],
};

/** Returns what the operations of `body` create in the recorded transaction `id`. */
export function createdBy({ chain, operations }: ledger.TransactionBody, id: ledger.TransactionId): ledger.Created[] {
  return operations.flatMap((it, operation): ledger.Created[] => {
    if (it.type === "create_user") return [{ operation, kind: "user", id: userId(chain, it.access, it.number) }];
    if (it.type === "create_wallet") return [{ operation, kind: "wallet", id: walletId(chain, it.owner, it.number) }];
    const isOrder = it.type === "zone" && it.operation.type === "order";
    const item = isOrder ? (["order", "kjo"] as const) : ITEMS[it.type];
    return item ? [{ operation, kind: item[0], id: itemId(item[1], id, operation) }] : [];
  });
}
