/**
 * The table and key of each record, as in section 6 of `spec/format.md`. Keys are in hexadecimal.
 */

import { utf8ToBytes } from "@noble/hashes/utils.js";
import { encode } from "../codec.js";
import { digest, idBytes } from "../ids.js";
import { type LabelSubject, type Record, Role, type RowKey, type Table, type WalletId } from "../ledger.js";
import type { Address, BridgeDirection, BridgeId, Hash } from "../ledger.js";
import { bigEndian } from "./table-key.js";
import { keyFields, TABLES } from "./tables.js";

/** The rows of a table with `from` ≤ key ≤ `to`. */
export interface KeyRange {
  table: Table;
  from: RowKey;
  to: RowKey;
}

export const partitionOf = (key: RowKey) => parseInt(key.slice(0, 2), 16) >> 2;

const pad = (...parts: string[]): RowKey => parts.join("").padEnd(64, "0");
const item = (...parts: (Uint8Array | string)[]) => digest("kanjo/item/1", ...parts);
const NO_ID = "0".repeat(32);

export const idKey = (id: string) => pad(idBytes(id));
export const tokenKey = (token: number) => pad(bigEndian(token, 4));
export const balanceKey = (wallet: WalletId, token: number) => pad(idBytes(wallet), bigEndian(token, 4));

export const guardiansKey = (user: string) => pad(idBytes(user), "01", bigEndian(encode(Role, "guardian")[0]!, 1));

export const addressKey = (address: Address) => digest("kanjo/evm-key/1", address.slice(2));
export const storageKey = (address: Address, slot: Hash) =>
  addressKey(address).slice(0, 32) + digest("kanjo/evm-key/1", slot).slice(0, 32);
export const transferKey = (bridge: BridgeId, direction: BridgeDirection, sequence: number) =>
  pad(idBytes(bridge), direction === "outbound" ? "00" : "01", bigEndian(sequence, 8));

/** Returns the 16 bytes and the kind of something that has a label. */
function subjectOf(subject: LabelSubject): [id: string, kind: string] {
  if ("payment" in subject) return [subject.payment.transaction.slice(0, 32), "02"];
  return "user" in subject ? [idBytes(subject.user), "00"] : [idBytes(subject.wallet), "01"];
}

/** Returns the table and the key of a row. */
export function locate(row: Exclude<Record, { table: "transaction" }>): [Table, RowKey] {
  return [TABLES[row.table], keyOf(row)];
}

function keyOf(row: Exclude<Record, { table: "transaction" }>): RowKey {
  switch (row.table) {
    case "authority": {
      const scope = "token" in row.scope ? `${bigEndian(row.scope.token, 4)}00` : `${idBytes(row.scope.user)}01`;
      return pad(scope, bigEndian(encode(Role, row.role)[0]!, 1));
    }
    case "freeze": {
      const { target } = row;
      const owner =
        target === "token"
          ? `${NO_ID}02`
          : "user" in target
            ? `${idBytes(target.user)}01`
            : `${idBytes(target.wallet)}00`;
      return pad(owner, bigEndian(row.token, 4));
    }
    case "reversal":
      return item(row.original, utf8ToBytes("reversal"), bigEndian(row.token, 4));
    case "attribute":
      return idBytes(row.user) + item(utf8ToBytes(`attribute${row.name}`)).slice(0, 32);
    case "netting_limit": {
      const to = row.to ? `01${idBytes(row.to)}` : `00${NO_ID}`;
      return item(idBytes(row.from), utf8ToBytes("netting limit"), bigEndian(row.token, 4), to);
    }
    case "label":
      return pad(...subjectOf(row.subject));
    case "external_id": {
      const hash = digest("kanjo/ext-id/1", subjectOf(row.subject)[1], utf8ToBytes(row.external_id));
      return hash.slice(0, 32) + idBytes(row.namespace);
    }
    case "refund":
      return row.payment.slice(0, 56) + bigEndian(Number(row.payment.slice(65)), 4);
    case "binding":
      return idBytes(row.client).slice(0, 24) + idBytes(row.owner) + bigEndian(row.token, 4);
    case "category":
      return pad(bigEndian(row.token, 4), item(utf8ToBytes(`category${row.category}`)).slice(0, 32));
    case "close":
      return pad(bigEndian(row.token, 4), bigEndian(Number(row.through.replaceAll("-", "")), 4));
    case "evm_account":
      return addressKey(row.address);
    case "evm_storage":
      return storageKey(row.address, row.slot);
    default:
      return pad(...keyFields(row));
  }
}
