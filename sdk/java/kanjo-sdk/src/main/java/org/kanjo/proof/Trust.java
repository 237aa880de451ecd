package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.kanjo.types.*;

/**
 * Judges a valid proof by the verifier's policy.
 *
 * <p>Whoever holds the keys that signed one link can invent everything after it, including a lower
 * floor. The minimum of signers therefore comes from the genesis or the policy, never from the
 * proof.
 */
final class Trust {
  private static final long CLOCK_SKEW_MAX_MS = 300_000;
  private static final Comparator<Quorum> BY_SIGNERS = Comparator.comparingInt(Quorum::signers).thenComparingInt(Quorum::executors);

  private Trust() {}

  /** Checks the certificates that the proof depends on. {@code headers} are its own, in order. */
  static TrustReport checkLinks(TrustPolicy policy, LightClient client, List<ProofCheck.Block> headers, List<HistoryLink> history) {
    int epoch = (int) headers.stream().mapToLong(block -> block.summary().epoch()).max().orElseThrow();
    List<TrustReport.Link> links = new ArrayList<>(client.links.subList(0, epoch));
    headers.forEach(block -> links.add(block.summary().link()));
    Long trustedHeight = policy.trustedHeader() == null
        ? null
        : checkTrustedHeader(policy.trustedHeader(), client, headers.stream().map(ProofCheck.Block::header).toList(), history);
    QuorumRules rules = client.memberships.get(0).rules();
    int signers = Objects.requireNonNullElse(policy.minSigners(), rules.floor().signers());
    var required = new Quorum(signers, Objects.requireNonNullElse(policy.minExecutors(), Math.min(rules.floor().executors(), signers)));
    for (TrustReport.Link link : links) {
      boolean isExempt = trustedHeight != null && link.height() <= trustedHeight;
      Quorum least = isRecovery(link) ? new Quorum(signers, 0) : required;
      check(isExempt || Quorums.meets(link.signed(), least), "weak_link", link + " is below the required " + least);
    }
    var recovery = links.stream().filter(Trust::isRecovery).max(Comparator.comparingLong(TrustReport.Link::height));
    var lowered = IntStream.rangeClosed(1, epoch)
        .filter(later -> !Quorums.meets(floor(client, later), floor(client, later - 1)))
        .mapToObj(later -> new TrustReport.LoweredFloor(later, floor(client, later)))
        .min(Comparator.comparing(TrustReport.LoweredFloor::floor, BY_SIGNERS));
    return new TrustReport(rules.finality(), required, Collections.min(links, Comparator.comparing(TrustReport.Link::signed, BY_SIGNERS)),
        Collections.min(links, Comparator.comparingInt(link -> link.signed().executors())), lowered.orElse(null), recovery.orElse(null),
        trustedHeight);
  }

  /** Every quorum of voters has an executor, so a link without one is the governors'. */
  private static boolean isRecovery(TrustReport.Link link) {
    return link.signed().executors() == 0;
  }

  /**
   * Refuses the future too, or one header from a wrong clock would count as recent for a long time.
   */
  static void checkAge(MaxAge limit, long timeMs) {
    check(limit.nowMs() - timeMs <= limit.ageMs(), "too_old", "the proof is " + (limit.nowMs() - timeMs) + " ms old");
    check(timeMs - limit.nowMs() <= CLOCK_SKEW_MAX_MS, "in_the_future", "the proof is dated in the future");
  }

  private static Quorum floor(LightClient client, int epoch) {
    return client.memberships.get(epoch).rules().floor();
  }

  /**
   * Checks that each header is the trusted one, its ancestor or a legitimate descendant. Returns
   * its height.
   */
  private static long checkTrustedHeader(TrustedHeader pin, LightClient client, List<Header> headers, List<HistoryLink> history) {
    List<Header> known = Stream.concat(headers.stream(), history.stream().flatMap(link -> Stream.of(link.earlier(), link.later())))
        .toList();
    Header trusted = known.stream().filter(header -> Ids.header(header).equals(pin.hash())).findFirst().orElseThrow(() ->
        known.stream().anyMatch(header -> Objects.equals(header.height(), pin.height()))
            ? new ProofException("other_history", "the proof has another header at the trusted height")
            : new ProofException("not_linked", "the file does not contain the trusted header"));
    check(trusted.chain().equals(client.chain), "wrong_chain", "the trusted header is of another ledger");
    check(pin.height() == null || pin.height() == trusted.height(), "value_mismatch", "the trusted header has another height");
    for (Header header : headers) {
      if (header.height() > trusted.height()) {
        checkAncestry(trusted, header, history);
        // Former voters can put any header into an invented history, so ancestry is not enough.
        Hash voters = Ids.record(client.membershipAfter(trusted.height()));
        check(voters.equals(trusted.membershipHash()), "other_voters", "the trusted header names other voters");
      } else if (!header.equals(trusted)) {
        checkAncestry(header, trusted, history);
      }
    }
    return trusted.height();
  }

  private static void checkAncestry(Header earlier, Header later, List<HistoryLink> history) {
    check(earlier.height() != later.height(), "other_history", "the proof has another header at the trusted height");
    HistoryLink link = history.stream().filter(it -> it.earlier().height() == earlier.height() && it.later().height() == later.height())
        .findFirst().orElseThrow(() -> new ProofException("not_linked", "the file has no link to the trusted header"));
    Hash root = Merkle.root(Ids.header(earlier), earlier.height(), later.height(), link.path());
    check(later.historyRoot().equals(root), "other_history", "the proof and the trusted header are in different histories");
  }
}
