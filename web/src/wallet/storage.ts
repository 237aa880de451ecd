/**
 * What the wallet keeps in the browser, for each ledger. None of it is secret, and all of it may be
 * lost: a passkey alone finds its account again.
 */

import { ledger, Passkey, SignedTransaction } from "@kanjo/sdk";

/** The passkey that this browser uses. */
export interface Device {
  passkey: Passkey;
  user: ledger.UserId;
  /** `sign-up` or `join` until the passkey is a key of the user. */
  awaits?: "sign-up" | "join";
}

function read<T>(key: string, parse: (json: any) => T): T | null {
  try {
    const text = localStorage.getItem(key);
    return text === null ? null : parse(JSON.parse(text));
  } catch {
    return null;
  }
}

function write(key: string, value: object | null): void {
  if (value) localStorage.setItem(key, JSON.stringify(value));
  else localStorage.removeItem(key);
}

export const readDevice = (chain: ledger.ChainId): Device | null =>
  read(`kanjo.wallet.device.${chain}`, ({ passkey, user, awaits }) => ({
    passkey: new Passkey(passkey.publicKey, passkey.credentialId),
    user: ledger.UserId.parse(user),
    awaits,
  }));

export const writeDevice = (chain: ledger.ChainId, device: Device) => write(`kanjo.wallet.device.${chain}`, device);

/** Returns the user's signed payment whose outcome is not known yet. */
export const readPayment = (user: ledger.UserId) => read(`kanjo.wallet.payment.${user}`, SignedTransaction.fromJSON);

export const writePayment = (user: ledger.UserId, payment: SignedTransaction | null) =>
  write(`kanjo.wallet.payment.${user}`, payment);

/** The newest state of some rows that this browser has seen proven. `version` grows with each change. */
export interface Seen {
  height: number;
  version: number;
}

export const readSeen = (id: ledger.UserId | ledger.WalletId) => read(`kanjo.wallet.seen.${id}`, (it): Seen => it);

export const writeSeen = (id: ledger.UserId | ledger.WalletId, seen: Seen) => write(`kanjo.wallet.seen.${id}`, seen);

/** Returns the token in which the user last paid from this browser. */
export const readPaidToken = (user: ledger.UserId) =>
  read(`kanjo.wallet.token.${user}`, ({ token }): ledger.TokenId => token);

export const writePaidToken = (user: ledger.UserId, token: ledger.TokenId) =>
  write(`kanjo.wallet.token.${user}`, { token });

export const RECENT_PAYEES_MAX = 5;

/** Returns the wallets that the user has last paid from this browser, newest first. */
export const readPayees = (user: ledger.UserId): ledger.WalletId[] =>
  read(`kanjo.wallet.payees.${user}`, (all: unknown[]) => all.map((it) => ledger.WalletId.parse(it))) ?? [];

export const addPayee = (user: ledger.UserId, payee: ledger.WalletId) =>
  write(`kanjo.wallet.payees.${user}`, [...new Set([payee, ...readPayees(user)])].slice(0, RECENT_PAYEES_MAX));
