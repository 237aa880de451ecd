/** One row of the block list's graph of splits and joins. */

import { formatNumber } from "@/app/format";
import { Badge } from "@mantine/core";
import { useT } from "../i18n";
import { chainsOf, changeOf, type Edge, type GraphRow } from "./sub-chains";

const LANE_PX = 16;

const centre = (lane: number) => (lane + 0.5) * LANE_PX;

/** A row spans -1 to 1 whatever its height, so it shows half of a curve, and its neighbour the rest. */
function curve([child, parent]: Edge, top: number): string {
  const [from, to] = [centre(child), centre(parent)];
  return `M${from} ${top}C${from} ${top + 1.3} ${to} ${top + 0.7} ${to} ${top + 2}`;
}

export function ChainGraph({ row }: { row: GraphRow }) {
  const [t, width, change, chains] = [useT(), row.lanes * LANE_PX, changeOf(row), chainsOf(row)];
  const counts = { from: new Set(row.edges.map(([, lane]) => lane)).size, to: chains.length };
  const label = t(`subChains.graph.${change ?? (chains.length > 1 ? "parallel" : "single")}`, counts);
  const curves = [...row.incoming.map((it) => curve(it, -2)), ...row.edges.map((it) => curve(it, 0))];
  return (
    <div className="chain-graph">
      <div style={{ width }}>
        <svg width={width} role="img" aria-label={label}>
          <svg viewBox={`0 -1 ${width} 2`} preserveAspectRatio="none">
            <path d={curves.join("")} />
          </svg>
          {chains.map(({ first_partition: first, last_partition: last }, lane) => (
            <circle key={first} cx={centre(lane)} cy="50%" r={4}>
              <title>{t("subChains.range", { first, last })}</title>
            </circle>
          ))}
        </svg>
      </div>
      {change && (
        <Badge className="wide-only" aria-hidden>
          {t(`subChains.changes.${change}`)}
        </Badge>
      )}
      <small className="dimmed wide-only">
        {row.sub_blocks.map((it) => formatNumber(it.transactions)).join(" + ")}
      </small>
    </div>
  );
}
