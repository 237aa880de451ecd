/** Tagged hashes and the ids derived from them, as in section 2 of `spec/format.md`. */

import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, concatBytes, hexToBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { bech32m } from "@scure/base";
import { type Codec, encode, parseField, string, u32, wide_u64 } from "./codec.js";
import {
  Access,
  Address,
  type BridgeId,
  ChainId,
  type ClientId,
  type TransactionId,
  UserId,
  WalletId,
} from "./ledger.js";

/** Returns `SHA-256(tag ‖ parts)` in hexadecimal. A part that is a string is hexadecimal too. */
export function digest(tag: string, ...parts: (Uint8Array | string)[]): string {
  const bytes = parts.map((part) => (typeof part === "string" ? hexToBytes(part) : part));
  return bytesToHex(sha256(concatBytes(utf8ToBytes(tag.padEnd(16, "\0")), ...bytes)));
}

function argument<T>(name: string, codec: Codec<T>, value: unknown): Uint8Array {
  return encode(codec, parseField(name, codec, value));
}

/** Returns the id of the user that was registered with these keys and this number. */
export function userId(chain: ChainId, access: Access, number: bigint | number = 0): UserId {
  const parts = [argument("chain", ChainId, chain), argument("number", wide_u64, number)];
  const hash = digest("kanjo/user-id/1", ...parts, argument("access", Access, access));
  return bech32m.encodeFromBytes("kju", hexToBytes(hash.slice(0, 32)));
}

/**
 * Returns the id of the hold (`kjp`), payment request (`kjr`), bundle (`kjb`), schedule (`kjs`) or
 * action (`kja`) of an operation.
 */
export function itemId(prefix: string, transaction: TransactionId, operation: number, part = 0): string {
  const hash = digest("kanjo/item/1", transaction, utf8ToBytes(prefix), encode(u32, operation), encode(u32, part));
  return bech32m.encodeFromBytes(prefix, hexToBytes(hash.slice(0, 32)));
}

/**
 * Returns the 16 bytes of a valid id in hexadecimal. The ledger sorts ids by these, not by their
 * text.
 */
export function idBytes(id: string): string {
  return bytesToHex(bech32m.decodeToBytes(id).bytes);
}

/** Returns the id of the wallet with this owner and number. */
export function walletId(chain: ChainId, owner: UserId, number: bigint | number = 0): WalletId {
  const user = argument("owner", UserId, owner);
  const hash = digest("kanjo/wallet/1", argument("chain", ChainId, chain), user, argument("number", wide_u64, number));
  const id = hexToBytes(hash.slice(0, 32));
  // The top six bits are the partition, which a wallet shares with its owner.
  id[0] = (user[0]! & 0xfc) | (id[0]! & 0x03);
  return bech32m.encodeFromBytes("kjw", id);
}

/** Returns the id of the light client that the ledger `host` keeps of the ledger `peer`. */
export function clientId(host: ChainId, peer: ChainId): ClientId {
  const hash = digest("kanjo/item/1", host, utf8ToBytes("zone client"), peer);
  return bech32m.encodeFromBytes("kjz", hexToBytes(hash.slice(0, 32)));
}

/** Returns the id that a user of the `financial` zone has in every business zone. */
export function mirrorUser(financial: ChainId, user: UserId): UserId {
  const hash = digest("kanjo/mirror/1", argument("financial", ChainId, financial), argument("user", UserId, user));
  return bech32m.encodeFromBytes("kju", hexToBytes(hash.slice(0, 32)));
}

/** Returns the id of the bridge with this name. */
export function bridgeId(chain: ChainId, name: string): BridgeId {
  const hash = digest(
    "kanjo/item/1",
    argument("chain", ChainId, chain),
    utf8ToBytes(`bridge${parseField("name", string, name)}`),
  );
  return bech32m.encodeFromBytes("kjg", hexToBytes(hash.slice(0, 32)));
}

/** Returns the EVM address of a wallet, unless it belongs to a contract or an Ethereum key. */
export function walletAddress(wallet: WalletId): `0x${string}` {
  return `0x6b6a7731${bytesToHex(argument("wallet", WalletId, wallet))}`;
}

/** Returns the address at which the token with this number is an ERC-20 and ERC-223 contract. */
export function tokenAddress(token: number): `0x${string}` {
  return `0x6b6a7431${parseField("token", u32, token).toString(16).padStart(32, "0")}`;
}

/** Returns the wallet that holds the money of an address, whether or not it exists. */
export function walletOfAddress(chain: ChainId, address: Address): WalletId {
  const digits = parseField("address", Address, address).slice(2);
  return digits.startsWith("6b6a7731")
    ? bech32m.encodeFromBytes("kjw", hexToBytes(digits.slice(8)))
    : walletId(chain, userId(chain, { single: `address:${digits}` }));
}
