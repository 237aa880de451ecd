/** The placement of a sharded history's partitions on the live members. */

import { formatNumber, reveal } from "@/app/format";
import { type Column, DataTable, Panel } from "@/components";
import type { ledger } from "@kanjo/sdk";
import { Badge } from "@mantine/core";
import { useT } from "../messages";
import { COLORS, shortageOf } from "./health";

const PARTITIONS = Array.from({ length: 64 }, (_, partition) => partition);
const PLACEMENTS = ["held", "rebuilding", "releasing"] as const;

function placementOf({ held, assigned }: ledger.HolderView, partition: number) {
  if (held.includes(partition)) return assigned.includes(partition) ? "held" : "releasing";
  return assigned.includes(partition) ? "rebuilding" : "absent";
}

/** Formats ascending numbers as `0–3, 7`. */
function formatRanges(numbers: number[]): string {
  const [firsts, lasts] = [-1, 1].map((step) => numbers.filter((it) => !numbers.includes(it + step)));
  return firsts!.map((first, index) => (first === lasts![index] ? first : `${first}–${lasts![index]}`)).join(", ");
}

function PartitionMap({ holder }: { holder: ledger.HolderView }) {
  const [t, placements] = [useT(), PARTITIONS.map((it) => placementOf(holder, it))];
  const summary = PLACEMENTS.flatMap((placement) => {
    const ranges = formatRanges(PARTITIONS.filter((it) => placements[it] === placement));
    return ranges ? `${t(`shards.placements.${placement}`)}: ${ranges}` : [];
  });
  return (
    <div className="partition-map" role="img" aria-label={summary.join("; ") || t("shards.placements.absent")}>
      {placements.map((placement, partition) => (
        <span
          key={partition}
          data-placement={placement}
          title={`${partition}: ${t(`shards.placements.${placement}`)}`}
        />
      ))}
    </div>
  );
}

export function Shards({ shards, history }: { shards: ledger.ShardsView; history: ledger.HistoryStatus }) {
  const t = useT();
  const shortage = shortageOf(history, t);
  const state = shortage?.title ?? t(shards.settled ? "shards.states.settled" : "shards.states.moving");
  const columns: Column<ledger.HolderView>[] = [
    { header: t("cluster.member"), cell: (it) => <strong className="nowrap">{reveal(it.name)}</strong> },
    { header: t("shards.map"), cell: (it) => <PartitionMap holder={it} /> },
    { header: t("shards.placements.held"), align: "end", wide: true, cell: (it) => it.held.length },
    { header: t("shards.bytes"), align: "end", cell: (it) => formatNumber(it.bytes) },
  ];
  return (
    <Panel
      title={t("shards.title")}
      description={t("shards.hint", { copies: history.copies, below: formatNumber(shards.below) })}
      actions={<Badge color={COLORS[shortage?.tone ?? (shards.settled ? "good" : "dimmed")]}>{state}</Badge>}
      flush
    >
      <DataTable label={t("shards.title")} columns={columns} rows={shards.holders} rowKey={(it) => it.node} />
      <div className="partition-legend dimmed" aria-hidden>
        {PLACEMENTS.map((placement) => (
          <small key={placement}>
            <span data-placement={placement} />
            {t(`shards.placements.${placement}`)}
          </small>
        ))}
      </div>
    </Panel>
  );
}
