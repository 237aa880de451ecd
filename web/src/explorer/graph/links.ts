/**
 * Follows the hash links of records back in time.
 *
 * A record is shown only if its hash, computed here, is the one that links to it. Starting from a
 * proven record, everything reached is therefore proven too.
 */

import { ApiError, type Kanjo, ledger, locate, idKey, recordHash, spentHash } from "@kanjo/sdk";

/** A hash in a record, and the way to fetch the record that has it. */
export interface Link {
  hash: ledger.Hash;
  /** The field that holds the hash. */
  field: "root" | "previous" | "transaction" | "spent" | "author" | "owner" | "wallet" | "issuer";
  fetch(kanjo: Kanjo): Promise<Target | undefined>;
}

/** A fetched record, with the node's hints for finding what it links to. */
type Target = {
  record: ledger.Record;
  height: number;
  position: number;
  transaction_id?: string;
  rows?: ledger.Record[];
};

export type Vertex = { link: Link } & (
  | { state: "matches"; record: ledger.Record; links: Link[] }
  /** `forged`: the node sent another record. `unavailable`: it sent none, or withheld a part. */
  | { state: "genesis" | "forged" | "unavailable" }
);

export interface Graph {
  vertices: Vertex[];
  edges: { from: ledger.Hash; to: ledger.Hash; field: Link["field"] }[];
  /** The number of links that were left out to keep the graph readable. */
  omitted: number;
}

const LINKS_MAX = 5;
const ZERO = "0".repeat(64);
/** Links to an account's record. They lead away from the history of the record in focus. */
const SIDE_FIELDS = ["author", "owner", "wallet", "issuer"];

export const versionOf = (record: ledger.Record) =>
  ("links" in record ? record.links : "version" in record ? record : null)?.version;

/** Returns a link to the version of a row that has `hash`, among those that `query` lists. */
function versionLink(
  field: Link["field"],
  hash: string,
  row: string[],
  query: Record<string, string | number>,
  number?: number,
): Link {
  async function fetch(kanjo: Kanjo) {
    const { versions } = await kanjo.get(ledger.HistoryPage, `records/${row.join("/")}/history`, query);
    const claimed = (it: ledger.RecordView) => it.hash === hash || versionOf(it.record) === number;
    return versions.find((it) => recordHash(it.record) === hash) ?? versions.find(claimed);
  }
  return { field, hash, fetch };
}

function previousLink(field: Link["field"], hash: string, later: ledger.Record, { height, position }: Target): Link {
  if (later.table === "transaction") return { field, hash, fetch: async () => undefined };
  return versionLink(field, hash, locate(later), { cursor: `${height}.${position}`, limit: 2 }, versionOf(later)! - 1);
}

function transactionLink(field: Link["field"], hash: string, id = ""): Link {
  async function fetch(kanjo: Kanjo) {
    const view = await kanjo.transaction(id);
    const isWhole =
      view.record.table !== "transaction" || view.record.spent.length > 0 || recordHash(view.record) === hash;
    // Without `read-all`, the record lacks its spent states, and only a proof has them.
    const record = isWhole
      ? view.record
      : { table: "transaction" as const, ...(await kanjo.proveTransaction(id)).fact.record };
    return { ...view, record, author: view.transaction.body.author };
  }
  return { field, hash, fetch };
}

/** Returns the link to a proven record, from which a graph starts. */
export function rootLink(record: ledger.Record): Link {
  if (record.table === "transaction") return transactionLink("root", recordHash(record), record.id);
  const version = versionOf(record)!;
  return versionLink("root", recordHash(record), locate(record), { before: version + 1, limit: 1 }, version);
}

function linksOf(target: Target & { author?: string }): Link[] {
  const { record, rows = [], author } = target;
  const account = (field: Link["field"], hash: string, table: string, id: string) =>
    versionLink(field, hash, [table, idKey(id)], {});
  if (record.table === "transaction") {
    const spent = record.spent.map(({ state }) => {
      const later = rows.find(
        (it) => it.table === "wallet_state" && [it.previous, spentHash(it.previous)].includes(state),
      );
      return previousLink("spent", later?.table === "wallet_state" ? later.previous : state, later ?? record, target);
    });
    return [account("author", record.author_record, "users", author!), ...spent];
  }
  const { previous, transaction } = "links" in record ? record.links : record;
  const links = [
    previousLink("previous", previous, record, target),
    transactionLink("transaction", transaction, target.transaction_id),
  ];
  if (record.table === "wallet_state") links.push(account("wallet", record.wallet_record, "wallets", record.wallet));
  if (record.table === "wallet") links.push(account("owner", record.owner_record, "users", record.owner));
  if (record.table === "token") links.push(account("issuer", record.issuer_record, "users", record.issuer));
  return links;
}

async function follow(kanjo: Kanjo, link: Link): Promise<Vertex> {
  // The rows of the genesis link to its hash in place of a transaction's.
  if (link.hash === kanjo.chain) return { link, state: "genesis" };
  const target = await link.fetch(kanjo).catch((error: unknown) => {
    if (error instanceof ApiError && [403, 404, 410].includes(error.status)) return undefined;
    throw error;
  });
  if (!target) return { link, state: "unavailable" };
  if (recordHash(target.record) !== link.hash) return { link, state: "forged" };
  return { link, state: "matches", record: target.record, links: linksOf(target).filter((it) => it.hash !== ZERO) };
}

/** Returns the records that are at most `depthMax` links behind `focus`. */
export async function explore(kanjo: Kanjo, focus: Link, depthMax: number): Promise<Graph> {
  const graph: Graph = { vertices: [await follow(kanjo, focus)], edges: [], omitted: 0 };
  let frontier = [...graph.vertices];
  for (let depth = 0; depth < depthMax; depth++) {
    const next = new Map<string, Link>();
    for (const vertex of frontier) {
      if (vertex.state !== "matches" || (depth > 0 && SIDE_FIELDS.includes(vertex.link.field))) continue;
      const isCentral = depth === 0 || vertex.record.table === "transaction";
      const links = vertex.links.filter((it) => isCentral || !SIDE_FIELDS.includes(it.field));
      graph.omitted += Math.max(0, links.length - LINKS_MAX);
      for (const link of links.slice(0, LINKS_MAX)) {
        graph.edges.push({ from: vertex.link.hash, to: link.hash, field: link.field });
        if (!graph.vertices.some((it) => it.link.hash === link.hash)) next.set(link.hash, link);
      }
    }
    frontier = await Promise.all([...next.values()].map((link) => follow(kanjo, link)));
    graph.vertices.push(...frontier);
  }
  return graph;
}
