/**
 * What the browser remembers: the pinned ledger and the API keys.
 *
 * The pin changes only on first use or by the viewer's decision, never because a node says so.
 */

import { chainId, ledger, stringify } from "@kanjo/sdk";
import { useSyncExternalStore } from "react";

/** The ledger against which proofs are verified. */
export interface Pin {
  /** The fingerprint: the hash of the genesis. */
  chain: ledger.ChainId;
  /** `first-use` if the node supplied it, and `viewer` if the viewer did. */
  source: "first-use" | "viewer";
  /** The genesis as JSON. It is absent while only a fingerprint is known. */
  genesis?: string;
}

export interface Session {
  pin: Pin | null;
  apiKey: string | null;
  /** A second key, for a Wallets Manager that does not admit `apiKey`. It ends with that one. */
  managerKey: string | null;
}

const PIN = "kanjo.pin";
const API_KEY = "kanjo.api-key";
const MANAGER_KEY = "kanjo.manager-key";

function readPin(): Pin | null {
  try {
    const pin = JSON.parse(localStorage.getItem(PIN) ?? "null") as Pin | null;
    return typeof pin?.chain === "string" ? pin : null;
  } catch {
    return null;
  }
}

const read = (): Session => ({
  pin: readPin(),
  apiKey: sessionStorage.getItem(API_KEY) ?? localStorage.getItem(API_KEY),
  managerKey: sessionStorage.getItem(MANAGER_KEY),
});

let session = read();
const listeners = new Set<() => void>();

function reload(): void {
  // Whoever signs in next, also in another tab, must not act under the previous viewer's name.
  if (read().apiKey !== session.apiKey) sessionStorage.removeItem(MANAGER_KEY);
  session = read();
  listeners.forEach((listener) => listener());
}

// Another tab has changed the storage.
addEventListener("storage", reload);

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export const useSession = () => useSyncExternalStore(subscribe, () => session);

/** Replaces the pin. Without one, the next ledger that the node serves is trusted on first use. */
export function setPin(pin: Pin | null): void {
  if (pin) localStorage.setItem(PIN, JSON.stringify(pin));
  else localStorage.removeItem(PIN);
  reload();
}

/** Returns the pin of a genesis. Throws if `json` is not one. */
export function pinOf(json: unknown, source: Pin["source"]): Pin {
  const genesis = ledger.Genesis.parse(json);
  return { chain: chainId(genesis), source, genesis: stringify(genesis) };
}

/** Sets or removes the API key. It ends with the tab unless it is to be remembered. */
export function setApiKey(key: string | null, isRemembered = false): void {
  for (const storage of [localStorage, sessionStorage]) storage.removeItem(API_KEY);
  if (key) (isRemembered ? localStorage : sessionStorage).setItem(API_KEY, key);
  reload();
}

/** Sets or removes the second key. It ends with the tab. */
export function setManagerKey(key: string | null): void {
  if (key) sessionStorage.setItem(MANAGER_KEY, key);
  else sessionStorage.removeItem(MANAGER_KEY);
  reload();
}
