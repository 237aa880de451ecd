/**
 * The light client: follows the memberships from the genesis, and verifies signed headers.
 *
 * A certificate is valid only for the heights of its own epoch, so former voters cannot sign new
 * blocks and new voters cannot sign old ones. In a disaster recovery, the governors of the genesis
 * sign in place of the voters.
 */

import { ed25519 } from "@noble/curves/ed25519.js";
import { hexToBytes } from "@noble/hashes/utils.js";
import { encode, stringify, u64 } from "../codec.js";
import { digest } from "../ids.js";
import { type ChainId, Genesis, type Hash, Header, SubBlock } from "../ledger.js";
import type { FinalityMode, Member, Membership, MembershipProof, Quorum, SignedHeader, Vote } from "../ledger.js";
import { checkCreation, ensure } from "./rows.js";

/** The genesis versions that this SDK reads, each with the protocol version at which its ledgers start. */
export const STARTING_PROTOCOLS: ReadonlyMap<number, number> = new Map([
  [8, 1],
  [9, 2],
]);

/** A header whose certificate has been verified. */
export interface VerifiedHeader {
  height: number;
  /** The ledger's time, in milliseconds since 1970. */
  time_ms: number;
  /** The header's hash. */
  header: Hash;
  epoch: number;
  /** The names of the signers. */
  signed_by: string[];
  /** The number of executors among them: 0 if they are governors, in a disaster recovery. */
  executors: number;
  /** The number of voters in the epoch. */
  voters: number;
}

const ZERO = "0".repeat(64);
/** The voter number of the first governor's first key. */
const GOVERNOR_KEY_FIRST = 0x8000;

export const chainId = (genesis: Genesis): ChainId => digest("kanjo/genesis/1", encode(Genesis, genesis));
export const headerHash = (header: Header): Hash => digest("kanjo/header/1", encode(Header, header));
export const subBlockHash = (block: SubBlock): Hash => digest("kanjo/subblock/1", encode(SubBlock, block));
export const meets = (have: Quorum, need: Quorum) => have.signers >= need.signers && have.executors >= need.executors;

/** Verifies an Ed25519 signature by the rules of ZIP 215. All arguments are hexadecimal. */
export function verifySignature(key: string, message: Hash, signature: string): boolean {
  return ed25519.verify(hexToBytes(signature), hexToBytes(message), hexToBytes(key), { zip215: true });
}

function isStrongKey(key: string): boolean {
  try {
    return !ed25519.Point.fromBytes(hexToBytes(key), true).isSmallOrder();
  } catch {
    return false;
  }
}

function count(members: Member[]): Quorum {
  return { signers: members.length, executors: members.filter((it) => it.certificate.kind === "executor").length };
}

const majority = (size: number) => Math.floor(size / 2) + 1;

function defaultFloor(finality: FinalityMode, size: Quorum): Quorum {
  if (finality === "majority") return { signers: majority(size.signers), executors: size.executors >= 3 ? 2 : 1 };
  const executors = Math.floor((2 * size.executors) / 3) + 1;
  return { signers: executors, executors };
}

function quorumOf({ members, rules: { finality, floor } }: Membership, voters: number): Quorum {
  const size = count(members.filter(({ status }) => status !== "standby" && status !== "removed"));
  const least = finality === "majority" ? { signers: majority(voters), executors: 1 } : defaultFloor(finality, size);
  return { signers: Math.max(least.signers, floor.signers), executors: Math.max(least.executors, floor.executors) };
}

/** Returns epoch 0, after those checks of the genesis on which the meaning of a vote depends. */
function firstMembership({ version, voters, cluster }: Genesis): Membership {
  const protocol = STARTING_PROTOCOLS.get(version) ?? 0;
  const members = voters.map(({ name, kind, key, endpoint }): Member => {
    const { key: transport_key = ZERO, address = "", api = "", attestor = null } = endpoint ?? {};
    const certificate = { name, kind, vote_key: key, transport_key, address, api, attestor };
    return { certificate, status: "voting", since_epoch: 0, reason: "", protocol };
  });
  const [size, finality] = [count(members), cluster.finality];
  const floor = cluster.floor ?? defaultFloor(finality, size);
  const base = meets(floor, defaultFloor(finality, size)) ? floor : null;
  const isDistinct = (field: "name" | "key") => new Set(voters.map((voter) => voter[field])).size === voters.length;
  const isValidFloor = floor.executors >= 1 && floor.executors <= floor.signers && meets(size, floor);
  ensure(STARTING_PROTOCOLS.has(version), "genesis", "the ledger was created by another build of Kanjo");
  ensure(isDistinct("name") && isDistinct("key"), "genesis", "two voters have the same name or key");
  ensure(
    voters.every(({ key }) => isStrongKey(key)),
    "genesis",
    "a voter's key is invalid or of small order",
  );
  ensure(isValidFloor && (finality === "majority" || base), "genesis", "the quorum floor does not fit the voters");
  const links = { version: 0, previous: ZERO, transaction: ZERO };
  const rules = { finality, floor, base };
  return { epoch: 0, links, height: 0, members, measurements: cluster.measurements, rules, protocol, upgrade: null };
}

function checkOrder(votes: Vote[]): void {
  const isAscending = votes.every(({ voter }, index) => voter > (votes[index - 1]?.voter ?? -1));
  ensure(isAscending, "vote_order", "a vote is repeated or out of order");
}

/** Verifies the votes of a recovery certificate, and returns the names of the governors who signed. */
function checkGovernors({ cluster, users }: Genesis, message: Hash, votes: Vote[]): string[] {
  const governors = cluster.governors.map((name) => {
    const access = users.find((user) => user.name === name)?.access;
    ensure(access, "genesis", "a governor is not a user of the genesis");
    return "single" in access ? { name, threshold: 1, keys: [access.single] } : { name, ...access.shared };
  });
  const keys = governors.flatMap(({ name, keys }) => keys.map((key) => ({ name, key })));
  checkOrder(votes);
  const owners = votes.map(({ voter, answer, signature }) => {
    const found = keys[voter - GOVERNOR_KEY_FIRST];
    const [kind, key = ""] = found?.key.split(":") ?? [];
    ensure(found && kind === "ed25519", "unknown_governor", `voter ${voter} is not a governor's Ed25519 key`);
    ensure(answer === ZERO && verifySignature(key, message, signature), "bad_vote", `${found.name} did not sign`);
    return found.name;
  });
  const signed = governors.filter(({ name, threshold }) => owners.filter((it) => it === name).length >= threshold);
  const needed = Math.max(cluster.threshold, 1);
  ensure(signed.length >= needed, "not_enough_governors", `a recovery needs ${needed} governors`);
  return signed.map(({ name }) => name);
}

export class LightClient {
  readonly chain: ChainId;
  /** The memberships by epoch. */
  readonly memberships: [Membership, ...Membership[]];
  /** The headers that led from each epoch to the next. */
  readonly successions: VerifiedHeader[] = [];

  readonly #genesis: Genesis;

  constructor(genesis: Genesis) {
    this.#genesis = genesis;
    this.chain = chainId(genesis);
    this.memberships = [firstMembership(genesis)];
  }

  /**
   * Verifies and adds the membership of the next epoch. One that is already known changes nothing.
   */
  advance({ at, membership, receipt, index, path }: MembershipProof): void {
    const verified = this.check(at);
    checkCreation(at.header, receipt, { table: "membership", ...membership }, index, path);
    if (stringify(this.memberships[membership.epoch]) === stringify(membership)) return;
    const next = this.memberships.length;
    ensure(membership.epoch === next && verified.epoch + 1 === next, "not_next_epoch", `expected epoch ${next}`);
    ensure(membership.height === verified.height, "value_mismatch", "a membership's height is not its block's");
    const last = this.memberships[verified.epoch]!;
    const isKept = ({ certificate }: Member, number: number) =>
      stringify(certificate) === stringify(membership.members[number]?.certificate);
    const isSuccessor = membership.rules.finality === last.rules.finality && last.members.every(isKept);
    ensure(isSuccessor, "broken_succession", `epoch ${next} changes the finality mode or a member's keys`);
    this.memberships.push(membership);
    this.successions.push(verified);
  }

  /** Verifies the version, the chain id and the certificate of a header. */
  check({ header, certificate: { epoch, votes } }: SignedHeader): VerifiedHeader {
    const { height, time_ms } = header;
    ensure(header.version === 1, "header_version", "the header's version is not 1");
    ensure(header.chain === this.chain, "wrong_chain", "the header belongs to another ledger");
    const [membership, next] = [this.memberships[epoch], this.memberships[epoch + 1]];
    ensure(membership, "unknown_epoch", `the membership of epoch ${epoch} is missing`);
    const isWithin = (epoch === 0 || height > membership.height) && (!next || height <= next.height);
    ensure(isWithin, "wrong_epoch", `epoch ${epoch} does not certify height ${height}`);

    const hash = headerHash(header);
    if ((votes[0]?.voter ?? 0) >= GOVERNOR_KEY_FIRST) {
      const message = digest("kanjo/recovery/1", encode(u64, epoch), encode(u64, height), hash);
      const signed_by = checkGovernors(this.#genesis, message, votes);
      const voters = this.#genesis.cluster.governors.length;
      return { height, time_ms, header: hash, epoch, signed_by, executors: 0, voters };
    }
    const voters = membership.members.filter(({ status }) => status === "voting").length;
    const quorum = quorumOf(membership, voters);
    ensure(
      votes.length >= quorum.signers,
      "not_enough_votes",
      `${votes.length} votes, but the quorum is ${quorum.signers}`,
    );
    checkOrder(votes);
    const signers = votes.map(({ voter, answer, signature }) => {
      const member = membership.members[voter];
      ensure(member?.status === "voting", "unknown_voter", `member ${voter} does not vote in epoch ${epoch}`);
      const message = digest("kanjo/vote/1", encode(u64, epoch), encode(u64, height), hash, answer);
      ensure(
        verifySignature(member.certificate.vote_key, message, signature),
        "bad_vote",
        `member ${voter} did not sign`,
      );
      return member;
    });
    const { executors } = count(signers);
    ensure(executors >= quorum.executors, "not_enough_executors", `the quorum needs ${quorum.executors} executors`);
    const signed_by = signers.map(({ certificate }) => certificate.name);
    return { height, time_ms, header: hash, epoch, signed_by, executors, voters };
  }
}
