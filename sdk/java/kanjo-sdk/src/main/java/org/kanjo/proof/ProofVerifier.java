package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.util.Map;
import org.kanjo.codec.CodecException;
import org.kanjo.types.*;

/**
 * Verifies proofs of one ledger, trusting nothing but its genesis. Works offline, and is immutable
 * and thread-safe.
 *
 * <pre>{@code
 * var verifier = new ProofVerifier(Genesis.CODEC.parse(Files.readString(genesisFile)));
 * var policy = TrustPolicy.DEFAULT.withSubject(new Subject.Wallet(wallet));
 * Proven<Proof> proven = verifier.verify(Files.readAllBytes(proofFile), policy);
 * }</pre>
 */
public final class ProofVerifier {
  /** The genesis versions that this SDK reads, each with the protocol version at which its ledgers start. */
  public static final Map<Integer, Integer> STARTING_PROTOCOLS = Map.of(8, 1, 9, 2);

  private static final int FILE_VERSION = 2;
  private static final int FILE_BYTES_MAX = 64 << 20;

  private final Genesis genesis;
  private final Hash chain;
  private final Membership founding;

  /**
   * Creates a verifier that trusts the voters of {@code genesis}.
   *
   * @throws ProofException with the code {@code genesis} if its voters or its quorum floor are
   *     invalid
   */
  public ProofVerifier(Genesis genesis) {
    this.genesis = genesis;
    chain = Ids.chain(genesis);
    founding = Quorums.founding(genesis);
  }

  /** Returns the membership of epoch 0, which the genesis defines. */
  public Membership firstMembership() {
    return founding;
  }

  /**
   * Parses a proof file without verifying it.
   *
   * @throws ProofException with the code {@code decode}
   */
  public static ProofFile parse(byte[] json) {
    check(json.length <= FILE_BYTES_MAX, "decode", "a proof file has at most 64 MiB");
    try {
      return ProofFile.CODEC.parse(json);
    } catch (CodecException error) {
      throw new ProofException("decode", error.getMessage());
    }
  }

  /** Parses a proof file and verifies it like {@link #verify(ProofFile, TrustPolicy)}. */
  public Proven<Proof> verify(byte[] json, TrustPolicy policy) {
    return verify(parse(json), policy);
  }

  /**
   * Verifies a proof file. Set the policy's subject, or else check what the proof is about: a valid
   * proof of something else passes too.
   *
   * @throws ProofException for the first check that fails
   */
  public Proven<Proof> verify(ProofFile file, TrustPolicy policy) {
    check(file.kanjoProof() == FILE_VERSION, "decode", "the version of the file is not 2");
    check(file.chain().equals(chain), "wrong_chain", "the proof is of another ledger than the genesis");
    var client = new LightClient(genesis, chain, founding);
    var proofCheck = new ProofCheck(client);
    VerifiedHeader at;
    try {
      file.memberships().forEach(client::advance);
      at = proofCheck.verify(file.proof());
    } catch (CodecException unhashable) {
      throw new ProofException("decode", unhashable.getMessage());
    }
    TrustReport trust = Trust.checkLinks(policy, client, proofCheck.blocks, file.historyLinks());
    if (policy.maxAge() != null) {
      Trust.checkAge(policy.maxAge(), at.timeMs());
    }
    boolean isAnswer = policy.subject() == null || Subjects.isAnswered(policy.subject(), file.proof(), at);
    check(isAnswer, "wrong_subject", "the proof does not answer " + policy.subject());
    return new Proven<>(file.proof(), at, trust);
  }
}
