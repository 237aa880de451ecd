/** What a node's view of the cluster says about each member, and what needs attention. */

import type { ledger } from "@kanjo/sdk";
import type { useT } from "../messages";

export type Tone = "good" | "warn" | "bad" | "dimmed";
export const COLORS = { good: "green", warn: "yellow", bad: "red", dimmed: "gray" } as const;

/** In blocks or log entries. A healthy member reports up to a second late, so some lag is normal. */
const LAG_WARNING = 1000;

const TONES = {
  healthy: "good",
  lagging: "warn",
  recovering: "warn",
  notReady: "warn",
  unreachable: "bad",
  untrusted: "bad",
  quarantined: "bad",
  ejected: "bad",
  standby: "dimmed",
  left: "dimmed",
  removed: "dimmed",
} as const;

export interface Member extends ledger.NodeView {
  isLeader: boolean;
  /** Whether it is the node whose view this is. */
  isSelf: boolean;
  state: keyof typeof TONES;
  tone: Tone;
  roles: ledger.RoleView[];
}

function stateOf(node: ledger.NodeView, cluster: ledger.ClusterStatus): Member["state"] {
  const isSelf = node.number === cluster.member;
  if (node.status !== "voting") return node.status;
  if (node.connected === false) return "unreachable";
  if (node.allowed === false || node.attestation?.state === "refused") return "untrusted";
  if (node.recovering || (isSelf && cluster.recovery)) return "recovering";
  if (isSelf && cluster.not_ready) return "notReady";
  return (node.lag ?? 0) >= LAG_WARNING ? "lagging" : "healthy";
}

export function membersOf(cluster: ledger.ClusterStatus): Member[] {
  return cluster.nodes.map((node) => {
    const [state, isSelf] = [stateOf(node, cluster), node.number === cluster.member];
    return {
      ...node,
      ...(isSelf && { height: cluster.heights.certified, lag: 0 }),
      isLeader: node.number === cluster.leader || cluster.role === "standalone",
      isSelf,
      state,
      tone: TONES[state],
      roles: cluster.roles.filter((role) => role.node === node.number),
    };
  });
}

export interface Condition {
  tone: Tone;
  title: string;
  /** In the node's words. */
  detail?: string | null;
}

/** Returns what is wrong with the copies of the blocks, if anything is. */
export function shortageOf(history: ledger.HistoryStatus, t: ReturnType<typeof useT>): Condition | null {
  const { copies, copies_min: least, lost } = history;
  if (lost.length > 0) {
    const blocks = lost.map(({ first, last }) => (first === last ? `${first}` : `${first}–${last}`)).join(", ");
    return { tone: "bad", title: t("shards.states.lost"), detail: t("shards.loss", { blocks }) };
  }
  if (least >= copies) return null;
  const tone = least === 0 ? "bad" : "warn";
  return { tone, title: t("shards.states.degraded"), detail: t("shards.shortage", { least, copies }) };
}

/** Returns the conditions that need an operator's attention, the gravest first. */
export function conditionsOf(cluster: ledger.ClusterStatus, t: ReturnType<typeof useT>): Condition[] {
  const { name, sentinel, clock } = cluster;
  const members = membersOf(cluster);
  const conditions: (Condition | false | "" | null | undefined)[] = [
    !members.some((it) => it.isLeader) && {
      tone: "bad",
      title: t("alerts.noLeader"),
      detail: cluster.not_ready?.message,
    },
    cluster.history && shortageOf(cluster.history, t),
    cluster.stopped && { tone: "bad", title: t("alerts.stopped", { name }), detail: cluster.stopped },
    ["unreachable", "refusing"].includes(sentinel.state) && {
      tone: "bad",
      title: t("alerts.sentinel", { name }),
      detail: sentinel.reason,
    },
    clock.alert && { tone: "warn", title: t("alerts.clock", { name }), detail: clock.alert.message },
    ...members.map(({ name, state, tone, isSelf, ...node }) => {
      const own = isSelf && (cluster.recovery?.reason ?? cluster.not_ready?.message);
      const detail = own || node.disconnect_reason || node.attestation?.reason || node.reason;
      return (tone === "warn" || tone === "bad") && { tone, title: `${name}: ${t(`cluster.states.${state}`)}`, detail };
    }),
    ...cluster.suspicions.map(({ name, reason }) => ({
      tone: "warn" as const,
      title: t("alerts.suspected", { name }),
      detail: reason,
    })),
  ];
  return conditions.flatMap((it) => it || []).sort((a, b) => Number(b.tone === "bad") - Number(a.tone === "bad"));
}
