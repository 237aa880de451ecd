/**
 * Verifies proofs from a genesis alone, as {@code spec/format-proofs.md} defines. Start with {@link
 * org.kanjo.proof.ProofVerifier}.
 */
package org.kanjo.proof;
