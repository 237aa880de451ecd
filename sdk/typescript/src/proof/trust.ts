/**
 * The trust policy: what a verifier demands beyond the ledger's own rules.
 *
 * Whoever signed one certificate that a proof depends on can invent everything after it, including
 * a lower quorum. The minimum therefore comes from the genesis or the verifier, never from the
 * proof.
 */

import type { FinalityMode, Header, HistoryLink, MaxAge, Quorum, TrustedHeader, TrustPolicy } from "../ledger.js";
import { headerHash, type LightClient, meets, type VerifiedHeader } from "./light-client.js";
import { inclusionRoot } from "./merkle.js";
import { ensure, recordHash } from "./rows.js";

/** One certificate that a proof depends on. */
export interface Link {
  epoch: number;
  height: number;
  signed: Quorum;
  voters: number;
}

/** The evidence that a verified proof rests on. */
export interface TrustReport {
  finality: FinalityMode;
  /** The minimum that the policy demanded of each link above `trusted_height`. */
  required: Quorum;
  weakest_link: Link;
  fewest_executors: Link;
  /** The lowest floor that the governors have ever lowered the quorum to. */
  lowered_floor: { epoch: number; floor: Quorum } | null;
  /**
   * The highest link that governors signed in a disaster recovery. Blocks that were final before it
   * may be missing from this history.
   */
  recovery: Link | null;
  trusted_height: number | null;
}

const CLOCK_SKEW_MAX_MS = 300_000;

/** Every quorum of voters has an executor, so a link without one is the governors'. */
const isRecovery = (link: Link) => link.signed.executors === 0;

const weakerFirst = (a: Quorum, b: Quorum) => a.signers - b.signers || a.executors - b.executors;

function checkAncestry(earlier: Header, later: Header, history: HistoryLink[]): void {
  const other = `the ledger has another block at height ${earlier.height}`;
  ensure(earlier.height !== later.height, "other_history", other);
  const link = history.find((it) => it.earlier.height === earlier.height && it.later.height === later.height);
  ensure(link, "not_linked", `a history link from height ${earlier.height} to ${later.height} is missing`);
  const root = inclusionRoot(headerHash(earlier), earlier.height, later.height, link.path);
  ensure(root === later.history_root, "other_history", other);
}

/**
 * Verifies that each header is the trusted one, an ancestor or a descendant. Returns its height.
 */
function checkTrustedHeader(
  pin: TrustedHeader,
  client: LightClient,
  headers: Header[],
  history: HistoryLink[],
): number {
  const known = [...headers, ...history.flatMap((link) => [link.earlier, link.later])];
  const trusted = known.find((header) => headerHash(header) === pin.hash);
  const hasRival = known.some(({ height }) => height === pin.height);
  ensure(trusted, hasRival ? "other_history" : "not_linked", "it does not contain the trusted header");
  ensure(trusted.chain === client.chain, "wrong_chain", "the trusted header belongs to another ledger");
  ensure((pin.height ?? trusted.height) === trusted.height, "value_mismatch", "the trusted header has another height");
  for (const header of headers.filter((it) => headerHash(it) !== pin.hash)) {
    if (header.height <= trusted.height) {
      checkAncestry(header, trusted, history);
      continue;
    }
    checkAncestry(trusted, header, history);
    // Former voters can put any header into an invented history, so ancestry is not enough.
    const voters = client.memberships.findLast(({ height }) => height <= trusted.height);
    const isNamed = voters && recordHash({ table: "membership", ...voters }) === trusted.membership_hash;
    ensure(isNamed, "other_voters", "its voters are not those that the trusted header names");
  }
  return trusted.height;
}

/** Checks the certificates of the proof's own headers, and of the memberships that lead to them. */
export function checkLinks(
  policy: TrustPolicy,
  client: LightClient,
  own: Map<Header, VerifiedHeader>,
  history: HistoryLink[],
): TrustReport {
  const lastEpoch = Math.max(...[...own.values()].map(({ epoch }) => epoch));
  const links = [...client.successions.slice(0, lastEpoch), ...own.values()].map(
    ({ epoch, height, signed_by, executors, voters }): Link => ({
      epoch,
      height,
      signed: { signers: signed_by.length, executors },
      voters,
    }),
  );
  const pin = policy.trusted_header;
  const trusted_height = pin ? checkTrustedHeader(pin, client, [...own.keys()], history) : null;
  const { finality, floor } = client.memberships[0].rules;
  const signers = policy.min_signers ?? floor.signers;
  const required = { signers, executors: policy.min_executors ?? Math.min(floor.executors, signers) };
  const isStrong = (link: Link) => (isRecovery(link) ? link.signed.signers >= signers : meets(link.signed, required));
  const weak = links.find((link) => link.height > (trusted_height ?? -1) && !isStrong(link));
  ensure(
    !weak,
    "weak_link",
    `block ${weak?.height} has fewer than ${signers} signers or ${required.executors} executors`,
  );

  const floors = client.memberships.slice(0, lastEpoch + 1).map(({ epoch, rules }) => ({ epoch, floor: rules.floor }));
  const lowered = floors.filter(({ epoch, floor }) => !meets(floor, floors[epoch - 1]?.floor ?? floor));
  return {
    finality,
    required,
    weakest_link: links.reduce((a, b) => (weakerFirst(b.signed, a.signed) < 0 ? b : a)),
    fewest_executors: links.reduce((a, b) => (b.signed.executors < a.signed.executors ? b : a)),
    lowered_floor: lowered.sort((a, b) => weakerFirst(a.floor, b.floor))[0] ?? null,
    recovery:
      links
        .filter(isRecovery)
        .sort((a, b) => a.height - b.height)
        .at(-1) ?? null,
    trusted_height,
  };
}

/**
 * A time in the future is refused too, or a header from a wrong clock would stay recent for long.
 */
export function checkAge({ now_ms, age_ms }: MaxAge, timeMs: number): void {
  ensure(now_ms - timeMs <= age_ms, "too_old", `it is ${now_ms - timeMs} ms old`);
  ensure(timeMs - now_ms <= CLOCK_SKEW_MAX_MS, "in_the_future", `it is dated ${timeMs - now_ms} ms in the future`);
}
