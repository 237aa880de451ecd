/** Layout of the block list's graph. A block's sub-chains take the lanes from 0, in partition order. */

import type { ledger } from "@kanjo/sdk";

/** Each reads `SEARCH_PAGE_SIZE` blocks. */
const SEARCH_REQUESTS_MAX = 4;
const SEARCH_PAGE_SIZE = 500;
const UNSPLIT = [{ first_partition: 0, last_partition: 63 }];

/** A link from a lane of a block to a lane of its parent. */
export type Edge = [child: number, parent: number];

export interface LinkedBlock extends ledger.BlockSummary {
  /** Empty for the oldest block that the node has. */
  edges: Edge[];
}

export interface GraphRow extends LinkedBlock {
  /** The edges of the row above, which end in this one. */
  incoming: Edge[];
  /** The number of lanes that the whole page needs. */
  lanes: number;
}

type ReadBlocks = (query: { before?: string | number; limit: number }) => Promise<ledger.BlockPage>;

export const chainsOf = ({ sub_blocks }: ledger.BlockSummary) => (sub_blocks.length > 0 ? sub_blocks : UNSPLIT);

function link(block: ledger.BlockSummary, parent?: ledger.BlockSummary): LinkedBlock {
  const edges = chainsOf(block).flatMap((own, lane) =>
    (parent ? chainsOf(parent) : []).flatMap((other, parentLane): Edge[] =>
      own.first_partition <= other.last_partition && other.first_partition <= own.last_partition
        ? [[lane, parentLane]]
        : [],
    ),
  );
  return { ...block, edges };
}

/** Returns how a block's sub-chains differ from its parent's. Some can split while others join. */
export function changeOf({ edges }: LinkedBlock): "split" | "join" | "regroup" | null {
  const isShared = (end: 0 | 1) => new Set(edges.map((edge) => edge[end])).size < edges.length;
  if (isShared(0)) return isShared(1) ? "regroup" : "join";
  return isShared(1) ? "split" : null;
}

function layOut(blocks: LinkedBlock[]): GraphRow[] {
  const lanes = Math.max(...blocks.flatMap((it) => [chainsOf(it).length, ...it.edges.map(([, lane]) => lane + 1)]));
  return blocks.map((block, index) => ({ ...block, lanes, incoming: blocks[index - 1]?.edges ?? [] }));
}

/** Reads one block more than it returns, because the edges of the last depend on its parent. */
async function readLinked(read: ReadBlocks, before: string | number | undefined, limit: number) {
  const { blocks, next_before } = await read({ before, limit: limit + 1 });
  const linked = blocks.map((block, index) => link(block, blocks[index + 1]));
  const hasMore = blocks.length > limit || (next_before !== null && blocks.length > 1);
  return hasMore ? { blocks: linked.slice(0, -1), next: blocks.at(-2)!.height } : { blocks: linked, next: next_before };
}

/** Returns a page of consecutive blocks. */
export async function listBlocks(read: ReadBlocks, before: string | undefined, limit: number) {
  const { blocks, next } = await readLinked(read, before, limit);
  return { rows: layOut(blocks), next };
}

/** Returns a page of the blocks that split or join. The search is bounded, and continues at `next`. */
export async function findChanges(read: ReadBlocks, before: string | undefined, limit: number) {
  const changes: LinkedBlock[] = [];
  let next: number | null = null;
  for (let requests = 0; requests < SEARCH_REQUESTS_MAX && changes.length < limit; requests++) {
    const page = await readLinked(read, next ?? before, SEARCH_PAGE_SIZE - 1);
    changes.push(...page.blocks.filter(changeOf));
    next = page.next;
    if (next === null) break;
  }
  return { rows: layOut(changes.slice(0, limit)), next: changes.length > limit ? changes[limit - 1]!.height : next };
}
