/** Cached reads of the ledger. The cache is separate for each ledger and API key. */

import { type Kanjo, ledger, type TokenInput } from "@kanjo/sdk";
import { QueryClient, useQuery, type UseQueryResult } from "@tanstack/react-query";
import { useKanjo } from "./connection";
import { useSession } from "./session";

const LIVE_MS = 3000;
const STALE_MS = 1000;

export const queryClient = new QueryClient({
  defaultOptions: {
    // The SDK retries. A node on loopback can be reached although the browser is "offline".
    queries: { retry: false, networkMode: "always", refetchOnWindowFocus: false, staleTime: STALE_MS },
    mutations: { networkMode: "always" },
  },
});

export interface ReadOptions {
  /** Whether to read again every few seconds, or the interval in milliseconds. A function decides by the last error. */
  live?: boolean | number | ((state: { error: unknown }) => boolean);
  /** Whether the result never changes. */
  immutable?: boolean;
  /** For how long a result is used without reading again. */
  staleMs?: number;
  enabled?: boolean;
}

/** Reads with the client. `key` must be JSON, and hold everything that `read` depends on. */
export function useLedger<T>(
  key: readonly unknown[],
  read: (kanjo: Kanjo, options: { signal: AbortSignal }) => Promise<T>,
  { live = false, immutable = false, staleMs = immutable ? Infinity : STALE_MS, enabled = true }: ReadOptions = {},
): UseQueryResult<T> {
  const [kanjo, { apiKey }] = [useKanjo(), useSession()];
  return useQuery({
    queryKey: ["ledger", kanjo.chain, apiKey, ...key],
    queryFn: ({ signal }) => read(kanjo, { signal }),
    refetchInterval:
      typeof live === "function" ? ({ state }) => live(state) && LIVE_MS : live === true ? LIVE_MS : live,
    enabled,
    staleTime: staleMs,
  });
}

/** Reads everything on the page again, as after a submission. */
export const refresh = () => queryClient.invalidateQueries({ queryKey: ["ledger"] });

/** Returns a token's symbol and decimals, from the genesis or a proof. */
export const useToken = (token: TokenInput) =>
  useLedger(["unit", token], (kanjo, options) => kanjo.token(token, options), { immutable: true });

/** Returns the name, scopes and users of the viewer's credential. */
export const useIdentity = () =>
  useLedger(["identity"], (kanjo, options) => kanjo.get(ledger.Identity, "identity", {}, options), { immutable: true });
