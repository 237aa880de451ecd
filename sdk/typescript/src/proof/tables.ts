// Generated from spec/types.json by `npm run generate`. Do not edit.

import { bytesToHex } from "@noble/hashes/utils.js";
import { encode } from "../codec.js";
import * as ledger from "../ledger.js";
import { bigEndian } from "./table-key.js";

/** The table of each variant of a record. */
export const TABLES = {
  user: "users",
  wallet: "wallets",
  token: "tokens",
  wallet_state: "wallet_states",
  pending: "pending_payments",
  bundle: "bundles",
  schedule: "schedules",
  authority: "authorities",
  action: "actions",
  terms: "terms",
  freeze: "freezes",
  reversal: "reversals",
  claim: "claims",
  attribute: "attributes",
  membership: "memberships",
  relation: "relations",
  row: "rows",
  netting: "nettings",
  netting_account: "netting_accounts",
  netting_limit: "netting_limits",
  quota: "quotas",
  suspension: "suspensions",
  label: "labels",
  external_id: "external_ids",
  refund: "refunds",
  closure: "closures",
  zone_client: "zone_clients",
  zone_packet: "zone_packets",
  zone_receipt: "zone_receipts",
  zone_permit: "zone_permits",
  binding: "bindings",
  mirror_token: "mirror_tokens",
  mirror: "mirrors",
  evm_account: "evm_accounts",
  evm_code: "evm_code",
  evm_storage: "evm_storage",
  evm_receipt: "evm_receipts",
  bridge: "bridges",
  bridge_token: "bridge_tokens",
  bridge_transfer: "bridge_transfers",
  revocation: "revocations",
  payment_request: "payment_requests",
  books: "books",
  category: "categories",
  classification: "classifications",
  accrual: "accruals",
  close: "closes",
  interbank: "interbank_agreements",
} as const;

/** Returns the parts of a key that is a concatenation of fields, in hexadecimal. */
export function keyFields(row: Extract<ledger.Record, { table: "user" | "wallet" | "token" | "wallet_state" | "pending" | "bundle" | "schedule" | "action" | "terms" | "claim" | "membership" | "relation" | "row" | "netting" | "netting_account" | "quota" | "suspension" | "closure" | "zone_client" | "zone_packet" | "zone_receipt" | "zone_permit" | "mirror_token" | "mirror" | "evm_code" | "evm_receipt" | "bridge" | "bridge_token" | "bridge_transfer" | "revocation" | "payment_request" | "books" | "classification" | "accrual" | "interbank" }>): string[] {
  switch (row.table) {
    case "user": return [bytesToHex(encode(ledger.UserId, row.id))];
    case "wallet": return [bytesToHex(encode(ledger.WalletId, row.id))];
    case "token": return [bigEndian(row.id, 4)];
    case "wallet_state": return [bytesToHex(encode(ledger.WalletId, row.wallet)), bigEndian(row.token, 4)];
    case "pending": return [bytesToHex(encode(ledger.PendingId, row.id))];
    case "bundle": return [bytesToHex(encode(ledger.BundleId, row.id))];
    case "schedule": return [bytesToHex(encode(ledger.ScheduleId, row.id))];
    case "action": return [bytesToHex(encode(ledger.ActionId, row.id))];
    case "terms": return [bytesToHex(encode(ledger.WalletId, row.wallet)), bigEndian(row.token, 4)];
    case "claim": return [bytesToHex(encode(ledger.ClaimId, row.id))];
    case "membership": return [bigEndian(row.epoch, 8)];
    case "relation": return [bigEndian(row.number, 4)];
    case "row": return [bytesToHex(encode(ledger.Hash, row.key))];
    case "netting": return [bytesToHex(encode(ledger.NettingId, row.id))];
    case "netting_account": return [bytesToHex(encode(ledger.NettingId, row.netting)), bigEndian(row.number, 2)];
    case "quota": return [bytesToHex(encode(ledger.UserId, row.user))];
    case "suspension": return [bytesToHex(encode(ledger.UserId, row.user))];
    case "closure": return [bytesToHex(encode(ledger.WalletId, row.wallet))];
    case "zone_client": return [bytesToHex(encode(ledger.ClientId, row.id))];
    case "zone_packet": return [bytesToHex(encode(ledger.ClientId, row.packet.source_client)), bigEndian(row.slot, 4)];
    case "zone_receipt": return [bytesToHex(encode(ledger.ClientId, row.packet.destination_client)), bigEndian(row.slot, 4)];
    case "zone_permit": return [bytesToHex(encode(ledger.ClientId, row.client)), bigEndian(row.token, 4)];
    case "mirror_token": return [bigEndian(row.token, 4)];
    case "mirror": return [bytesToHex(encode(ledger.UserId, row.user))];
    case "evm_code": return [bytesToHex(encode(ledger.Hash, row.code_hash))];
    case "evm_receipt": return [bytesToHex(encode(ledger.Hash, row.hash))];
    case "bridge": return [bytesToHex(encode(ledger.BridgeId, row.id))];
    case "bridge_token": return [bytesToHex(encode(ledger.BridgeId, row.bridge)), bigEndian(row.token, 4)];
    case "bridge_transfer": return [bytesToHex(encode(ledger.BridgeId, row.bridge)), bytesToHex(encode(ledger.BridgeDirection, row.direction)), bigEndian(row.sequence, 8)];
    case "revocation": return [bytesToHex(encode(ledger.UserId, row.user))];
    case "payment_request": return [bytesToHex(encode(ledger.PaymentRequestId, row.id))];
    case "books": return [bigEndian(row.token, 4)];
    case "classification": return [bytesToHex(encode(ledger.WalletId, row.wallet)), bigEndian(row.token, 4)];
    case "accrual": return [bytesToHex(encode(ledger.WalletId, row.wallet)), bigEndian(row.token, 4)];
    case "interbank": return [bigEndian(row.token, 4), bigEndian(row.other, 4)];
  }
}
