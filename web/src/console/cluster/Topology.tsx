/** The cluster as a picture: the members on a ring, and the leader's connections to them. */

import { formatNumber } from "@/app/format";
import { SafeText } from "@/components";
import { useMediaQuery } from "@mantine/hooks";
import { Crown, Eye, Server } from "lucide-react";
import { useT } from "../messages";
import type { Member } from "./health";

/** Returns `count` places on a ring, in percent of the picture. A member keeps its place in a failover. */
function ring(count: number) {
  const angles = Array.from(
    { length: count },
    (_, index) => 2 * Math.PI * (index / count) - (count === 2 ? Math.PI / 2 : 0),
  );
  const stretch = (values: number[]) => {
    const [min, max] = [Math.min(...values), Math.max(...values)];
    return values.map((value) => (max - min < 0.01 ? 50 : (100 * (value - min)) / (max - min)));
  };
  const ys = stretch(angles.map((angle) => -Math.cos(angle)));
  return stretch(angles.map(Math.sin)).map((x, index) => ({ x: `${x}%`, y: `${ys[index]}%` }));
}

function Card({ member }: { member: Member }) {
  const t = useT();
  const { name, kind, isLeader, state, tone, height } = member;
  const Icon = isLeader ? Crown : kind === "witness" ? Eye : Server;
  return (
    <>
      <strong>
        <Icon size={16} />
        <SafeText>{name}</SafeText>
      </strong>
      <small className="dimmed">{t(`cluster.${isLeader ? "leader" : kind}`)}</small>
      <small className={`member-state ${tone}`}>
        <span className="dot" />
        {t(`cluster.states.${state}`)}
      </small>
      <small className="dimmed">{height == null ? "—" : t("cluster.atBlock", { height: formatNumber(height) })}</small>
    </>
  );
}

export function Topology({ members }: { members: Member[] }) {
  const [count, isNarrow] = [members.length, useMediaQuery("(max-width: 680px)")];
  const size = count > (isNarrow ? 4 : 8) ? "crowded" : count > 4 ? "medium" : count > 2 ? "small" : "row";
  const places = ring(members.length);
  const placed = members.map((member, index) => ({ member, ...places[index]! }));
  const links = placed.flatMap((from, index) => placed.slice(index + 1).map((to) => [from, to] as const));
  return (
    <div className="topology" data-size={size}>
      <div>
        <svg aria-hidden>
          {links.map(([from, to]) => {
            const ends = [from.member, to.member];
            const kind = ends.some((it) => it.connected === false)
              ? "down"
              : ends.some((it) => it.isLeader)
                ? "replication"
                : "peer";
            return (
              <line
                key={`${from.member.number}-${to.member.number}`}
                x1={from.x}
                y1={from.y}
                x2={to.x}
                y2={to.y}
                data-kind={kind}
              />
            );
          })}
        </svg>
        <ul>
          {placed.map(({ member, x, y }) => (
            <li
              key={member.number}
              style={{ left: x, top: y }}
              data-leader={member.isLeader || undefined}
              data-tone={member.tone}
            >
              <Card member={member} />
            </li>
          ))}
        </ul>
      </div>
    </div>
  );
}
