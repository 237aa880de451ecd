/** The member `related` of a proof file, whose proofs give its tokens their symbols and decimals. */

import { type Kanjo, type ledger, ProofError, stringify, tokenKey, verifyProof } from "@kanjo/sdk";
import type { Unit } from "./format";

/** The most tokens whose proofs are attached to one file. */
const TOKENS_MAX = 32;
/** The most related proofs that are checked, since each one delays the page. */
const RELATED_MAX = 256;

/** Returns the tokens that a proof names. */
function tokensOf(proof: ledger.Proof): number[] {
  const tokens = new Set<number>();
  JSON.parse(stringify(proof), (name, value: unknown) => {
    if (name === "token" && typeof value === "number") tokens.add(value);
  });
  return [...tokens];
}

/** Returns the text of a proof file, with those proofs of its tokens that the node supplies. */
export async function withTokens(kanjo: Kanjo, file: ledger.ProofFile): Promise<string> {
  const related: ledger.ProofFile[] = [];
  const tokens = tokensOf(file.proof).filter((token) => token > kanjo.genesis.tokens.length);
  for (const key of tokens.slice(0, TOKENS_MAX).map(tokenKey)) {
    const proof = await kanjo
      .proveVersion("tokens", key, 1)
      .catch(() => kanjo.proveRow("tokens", key))
      .catch(() => null);
    if (proof && proof.fact.kind !== "absence") related.push(proof.file);
  }
  return stringify(related.length > 0 ? { ...file, related } : file);
}

/** Returns the tokens of the genesis, and those that a valid related proof in the file shows. */
export function provenUnits(text: string, genesis: ledger.Genesis): Map<number, Unit> {
  const units = new Map<number, Unit>(genesis.tokens.map((token, index) => [index + 1, token]));
  const { related } = JSON.parse(text) as { related?: unknown };
  for (const file of Array.isArray(related) ? (related as object[]).slice(0, RELATED_MAX) : []) {
    try {
      const { fact } = verifyProof(file, genesis);
      const record = fact.kind === "state" || fact.kind === "version" ? fact.record : null;
      if (record?.table === "token") units.set(record.id, record);
    } catch (error) {
      if (!(error instanceof ProofError)) throw error;
    }
  }
  return units;
}
