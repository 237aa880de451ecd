/**
 * Offline verification of proof files. It trusts only the genesis and a quorum of each epoch's
 * voters.
 */

import { type Codec, parseJson, stringify } from "../codec.js";
import { InvalidArgumentError, ProofError, refuseUnknown } from "../errors.js";
import * as ledger from "../ledger.js";
import { establish, type Fact } from "./facts.js";
import { LightClient, type VerifiedHeader } from "./light-client.js";
import { ensure } from "./rows.js";
import { answers } from "./subject.js";
import { checkAge, checkLinks, type TrustReport } from "./trust.js";

/** What a verifier demands beyond the ledger's rules. See `spec/format-proofs.md`. */
export interface TrustPolicy {
  /** The fewest signers of any certificate. Default: the quorum floor of the genesis. */
  minSigners?: number;
  /** The fewest executors among them. Default: that of the floor, but at most `minSigners`. */
  minExecutors?: number;
  /**
   * A header that you know to be in the ledger. A client needs its height to fetch the links to it.
   */
  trustedHeader?: ledger.TrustedHeader;
  /** The greatest age of the proof's header. */
  maxAgeMs?: number;
  /** The time for `maxAgeMs`. Default: this machine's clock. */
  nowMs?: number;
  /** What the proof must be about. Without it, any true fact passes, so check `fact` yourself. */
  subject?: ledger.Subject;
}

/** The result of a successful verification. */
export interface Verified<Kind extends Fact["kind"] = Fact["kind"]> {
  fact: Extract<Fact, { kind: Kind }>;
  /** The header at which the fact holds. It says nothing about later blocks. */
  at: VerifiedHeader;
  trust: TrustReport;
  /** The proof. Others can verify the text that {@link stringify} makes of it. */
  file: ledger.ProofFile;
}

const FILE_CHARACTERS_MAX = 64 << 20;

/** Runs a step on outside data, and gives its errors the code of a proof. */
function withCode<T>(code: string, step: () => T): T {
  try {
    return step();
  } catch (error) {
    throw error instanceof InvalidArgumentError ? new ProofError(code, error.message) : error;
  }
}

/** Parses a file's text or JSON. Throws {@link ProofError} with `code` if it is malformed. */
export function parseFile<T>(code: "genesis" | "decode", codec: Codec<T>, source: unknown): T {
  ensure(typeof source !== "string" || source.length <= FILE_CHARACTERS_MAX, code, "the file exceeds 64 MiB");
  return withCode(code, () => parseJson(code === "genesis" ? code : "proof", codec, source));
}

/** Validates a policy. */
export function parsePolicy(policy: TrustPolicy): ledger.TrustPolicy {
  const { minSigners, minExecutors, trustedHeader, maxAgeMs, nowMs = Date.now(), subject, ...rest } = policy;
  refuseUnknown(rest);
  const max_age = maxAgeMs === undefined ? null : { now_ms: nowMs, age_ms: maxAgeMs };
  const json = {
    min_signers: minSigners,
    min_executors: minExecutors,
    trusted_header: trustedHeader,
    max_age,
    subject,
  };
  return parseJson("policy", ledger.TrustPolicy, json);
}

/**
 * Verifies a proof without a network.
 *
 * @param file the text or the JSON of a proof file
 * @param genesis the text or the JSON of the ledger's genesis, from a source that you trust
 * @throws {@link ProofError} with a code from `spec/format-proofs.md`
 */
export function verifyProof(file: string | object, genesis: string | object, policy: TrustPolicy = {}): Verified {
  const demands = parsePolicy(policy);
  // The genesis comes first: the proof of a ledger with other formats may not parse.
  const client = new LightClient(parseFile("genesis", ledger.Genesis, genesis));
  const parsed = parseFile("decode", ledger.ProofFile, file);
  ensure(parsed.kanjo_proof === 2, "decode", "the version of the file is not 2");
  ensure(parsed.chain === client.chain, "wrong_chain", "it belongs to another ledger");

  const headers = new Map<ledger.Header, VerifiedHeader>();
  const certify = (signed: ledger.SignedHeader) => {
    const verified = client.check(signed);
    headers.set(signed.header, verified);
    return verified;
  };
  // A result code that this version does not know cannot be hashed.
  const [at, fact] = withCode("decode", () => {
    for (const membership of parsed.memberships) client.advance(membership);
    return establish(parsed.proof, certify);
  });
  const trust = checkLinks(demands, client, headers, parsed.history_links);
  if (demands.max_age) checkAge(demands.max_age, at.time_ms);
  const { subject } = demands;
  ensure(!subject || answers(fact, at.height, subject), "wrong_subject", `it does not answer ${stringify(subject)}`);
  return { fact, at, trust, file: parsed };
}
