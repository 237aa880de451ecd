/**
 * The connection to the node that served the page.
 *
 * The client always has the pinned genesis, so it neither signs for nor verifies another ledger.
 */

import { ApiError, InvalidArgumentError, Kanjo, type ledger, UnsupportedGenesisError } from "@kanjo/sdk";
import { skipToken, useQuery } from "@tanstack/react-query";
import { createContext, use } from "react";
import { pinOf, type Session, setPin, useSession } from "./session";

const POLL_MS = 2000;
const TIMEOUT_MS = 8000;

export type Connection =
  | { state: "connecting" }
  | { state: "unauthenticated"; error: Error }
  /** The node serves the ledger `served`, which is not the pinned one. */
  | { state: "other-ledger"; served: ledger.ChainId }
  | { state: "offline"; kanjo?: Kanjo; status?: ledger.Status; error: Error }
  | { state: "online"; kanjo: Kanjo; status: ledger.Status };

/** Creates a client. Without a genesis, it asks the node for one. */
export function connect(apiKey: string | null, genesis?: string, timeoutMs = TIMEOUT_MS): Promise<Kanjo> {
  const options = { nodes: [location.origin], apiKey: apiKey ?? undefined, timeoutMs };
  return Kanjo.connect(genesis ? { ...options, genesis } : options);
}

async function connectPinned({ pin, apiKey }: Session): Promise<Kanjo> {
  const kanjo = await connect(apiKey, pin?.genesis).catch((error: unknown) => {
    // The pin is from another build. The node's own ledger is then reported as another one.
    if (error instanceof UnsupportedGenesisError) return connect(apiKey);
    throw error;
  });
  if (!pin?.genesis && (!pin || pin.chain === kanjo.chain)) setPin(pinOf(kanjo.genesis, pin?.source ?? "first-use"));
  return kanjo;
}

// A failed authentication is not repeated: the node would raise an alert.
const needsKey = (error: unknown) =>
  (error instanceof ApiError && error.status === 401) || error instanceof InvalidArgumentError;

/** Returns the state of the connection, and keeps trying while the node is away. */
export function useConnection(): Connection {
  const session = useSession();
  const { pin, apiKey } = session;
  const client = useQuery({
    queryKey: ["client", pin?.chain, apiKey],
    queryFn: () => connectPinned(session),
    staleTime: Infinity,
    retryOnMount: false,
    refetchInterval: ({ state }) => state.status === "error" && !needsKey(state.error) && POLL_MS,
  });
  const kanjo = client.data;
  const status = useQuery({
    queryKey: ["status", pin?.chain, apiKey],
    queryFn: kanjo && pin ? ({ signal }) => kanjo.status({ signal }) : skipToken,
    retryOnMount: false,
    refetchInterval: ({ state }) => !needsKey(state.error) && POLL_MS,
  });
  // A query without data forgets its error while it tries again.
  const lost = [client, status].some((it) => !it.data && it.errorUpdateCount > 0) ? new Error() : null;
  const error = client.error ?? status.error ?? lost;
  const served = [kanjo?.chain, status.data?.chain].find((chain) => chain && pin && chain !== pin.chain);
  if (error && needsKey(error)) return { state: "unauthenticated", error };
  if (served) return { state: "other-ledger", served };
  if (error) return { state: "offline", kanjo, status: status.data, error };
  return kanjo && status.data ? { state: "online", kanjo, status: status.data } : { state: "connecting" };
}

export const KanjoContext = createContext<Kanjo | null>(null);

/** Returns the client. The caller must be inside `<Connected>`. */
export function useKanjo(): Kanjo {
  const kanjo = use(KanjoContext);
  if (!kanjo) throw new Error("useKanjo() needs <Connected>");
  return kanjo;
}

/** Returns the node's latest status, which is polled. */
export function useStatus(): ledger.Status | undefined {
  const connection = useConnection();
  return "status" in connection ? connection.status : undefined;
}
