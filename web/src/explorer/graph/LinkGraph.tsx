/** Draws a record's hash links. Choosing a record moves the graph back to it. */

import { shorten } from "@/app/format";
import { useLedger } from "@/app/queries";
import { Amount, BalanceAmount, Loaded, Panel, SafeText, Time, useName } from "@/components";
import { graphlib, layout } from "@dagrejs/dagre";
import type { ledger } from "@kanjo/sdk";
import { Button } from "@mantine/core";
import { useMediaQuery } from "@mantine/hooks";
import { ArrowUpRight, Check, Lock, ShieldX, Undo2 } from "lucide-react";
import { useId, useRef, useState } from "react";
import { Link as RouterLink } from "react-router";
import { useT, useTerm } from "../i18n";
import { routeOfRow } from "../related";
import { explore, type Graph, type Link, rootLink, versionOf, type Vertex } from "./links";

const CARD_HEIGHT = 80;
/** A phone has room for two narrow columns of cards. */
const LAYOUTS = {
  wide: { depth: 2, width: 188, ranksep: 34 },
  narrow: { depth: 1, width: 136, ranksep: 12 },
};
const LABEL = { width: 52, height: 14, labelpos: "c" } as const;

type Point = { x: number; y: number };

const useLayout = () =>
  LAYOUTS[useMediaQuery("(max-width: 600px)", false, { getInitialValueInEffect: false }) ? "narrow" : "wide"];

function Name({ id }: { id: string }) {
  return <SafeText>{useName(id) ?? shorten(id)}</SafeText>;
}

/** The headline of a record's card, and what it belongs to. */
function summarize(record: ledger.Record) {
  switch (record.table) {
    case "transaction":
      return [<span className="mono">{shorten(record.id)}</span>, <Time ms={record.time_ms} />];
    case "wallet_state":
      return [
        <BalanceAmount
          units={record.balance_minor - (record.extra?.overdraft_minor ?? 0n)}
          wallet={record.wallet}
          token={record.token}
        />,
        <Name id={record.wallet} />,
      ];
    case "token":
      return [<Amount units={record.issued_minor - record.redeemed_minor} token={record} />];
    default:
      return [
        "id" in record && <span className="mono">{shorten(`${record.id}`)}</span>,
        "id" in record && (record.table === "user" || record.table === "wallet") && <Name id={record.id} />,
      ];
  }
}

function Card({
  vertex,
  at,
  isFocus,
  onFollow,
}: {
  vertex: Vertex;
  at: Point;
  isFocus: boolean;
  onFollow: () => void;
}) {
  const [t, term, { width }] = [useT(), useTerm(), useLayout()];
  const style = { width, height: CARD_HEIGHT, left: at.x - width / 2, top: at.y - CARD_HEIGHT / 2 };
  const hash = (
    <span className="mono" title={vertex.link.hash}>
      {vertex.link.hash.slice(0, 6)}
    </span>
  );
  if (vertex.state !== "matches") {
    const Icon = { genesis: Check, forged: ShieldX, unavailable: Lock }[vertex.state];
    return (
      <div
        className="vertex"
        data-state={vertex.state}
        style={style}
        role={vertex.state === "forged" ? "alert" : undefined}
      >
        <strong>{t(`graph.${vertex.state}`)}</strong>
        <small>
          <Icon size={13} /> {hash}
        </small>
      </div>
    );
  }
  const { record } = vertex;
  const [[headline, owner], version] = [summarize(record), versionOf(record)];
  return (
    <button
      className="vertex"
      data-state="matches"
      data-table={record.table}
      style={style}
      aria-current={isFocus}
      onClick={onFollow}
    >
      <small>
        <span>{term(record.table)}</span>
        {version !== undefined && <span>v{version}</span>}
      </small>
      <strong>{headline}</strong>
      <small>
        <span className="vertex-owner">{owner}</span>
        <span className="vertex-hash">
          <Check size={12} className="good" role="img" aria-hidden={false} aria-label={t("graph.matches")} />
          {hash}
        </span>
      </small>
    </button>
  );
}

/** Returns a path that leaves and enters each point horizontally. */
function curveThrough([first, ...rest]: Point[]): string {
  const bend = (to: Point, from: Point) =>
    `C${(from.x + to.x) / 2} ${from.y} ${(from.x + to.x) / 2} ${to.y} ${to.x} ${to.y}`;
  return `M${first!.x} ${first!.y}${rest.map((to, index) => bend(to, rest[index - 1] ?? first!)).join("")}`;
}

function Drawing({ graph: { vertices, edges }, onFollow }: { graph: Graph; onFollow: (link: Link) => void }) {
  const [t, arrow, card] = [useT(), useId(), useLayout()];
  const placed = new graphlib.Graph().setGraph({
    rankdir: "LR",
    nodesep: 16,
    edgesep: 10,
    ranksep: card.ranksep,
    marginx: 4,
    marginy: 4,
  });
  vertices.forEach(({ link }) => placed.setNode(link.hash, { width: card.width, height: CARD_HEIGHT }));
  edges.forEach(({ from, to }) => placed.setEdge(from, to, { ...LABEL }));
  layout(placed);
  const { width, height } = placed.graph();
  const side = (hash: string, sign: number) => ({
    x: placed.node(hash).x + (sign * card.width) / 2,
    y: placed.node(hash).y,
  });
  return (
    <div className="graph" style={{ width, height }}>
      <svg width={width} height={height} aria-hidden>
        <marker id={arrow} viewBox="0 0 6 6" refX={6} refY={3} markerWidth={5} markerHeight={5} orient="auto">
          <path d="M0 0 6 3 0 6z" />
        </marker>
        {edges.map(({ from, to, field }, index) => {
          const { points, x, y } = placed.edge(from, to);
          return (
            <g key={index}>
              <path
                d={curveThrough([side(from, 1), ...points.slice(1, -1), side(to, -1)])}
                markerEnd={`url(#${arrow})`}
              />
              <text x={x} y={y + 3}>
                {field !== "root" && t(`graph.fields.${field}`)}
              </text>
            </g>
          );
        })}
      </svg>
      {vertices.map((vertex, index) => (
        <Card
          key={vertex.link.hash}
          vertex={vertex}
          at={placed.node(vertex.link.hash)}
          isFocus={index === 0}
          onFollow={() => index > 0 && onFollow(vertex.link)}
        />
      ))}
    </div>
  );
}

/** `root` must be proven. The graph stays at the version that it was first given. */
export function LinkGraph({ root }: { root: ledger.Record }) {
  const [t, region, { depth }] = [useT(), useRef<HTMLDivElement>(null), useLayout()];
  const [trail, setTrail] = useState(() => [rootLink(root)]);
  const focus = trail.at(-1)!;
  const query = useLedger(["graph", focus.hash, depth], (kanjo) => explore(kanjo, focus, depth));
  const [shown, omitted] = [query.data?.vertices[0], query.data?.omitted ?? 0];
  function move(to: Link[]) {
    setTrail(to);
    // The chosen button is about to disappear.
    region.current?.focus({ preventScroll: true });
  }
  const actions = trail.length > 1 && (
    <>
      {shown?.state === "matches" && (
        <Button
          component={RouterLink}
          to={routeOfRow(shown.record)}
          variant="default"
          size="xs"
          leftSection={<ArrowUpRight size={14} />}
        >
          {t("graph.open")}
        </Button>
      )}
      <Button variant="default" size="xs" leftSection={<Undo2 size={14} />} onClick={() => move(trail.slice(0, -1))}>
        {t("graph.back")}
      </Button>
    </>
  );
  return (
    <Panel
      title={t("graph.title")}
      description={`${t("graph.hint")} ${omitted > 0 ? t("graph.omitted", { count: omitted }) : ""}`}
      actions={actions}
      flush
    >
      <div ref={region} className="graph-scroll" tabIndex={0} role="group" aria-label={t("graph.title")}>
        <Loaded query={query} lines={6}>
          {(graph) => <Drawing graph={graph} onFollow={(link) => move([...trail, link])} />}
        </Loaded>
      </div>
    </Panel>
  );
}
