package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.util.ArrayList;
import java.util.List;
import java.util.stream.IntStream;
import org.kanjo.codec.Codecs;
import org.kanjo.types.*;

/**
 * Follows the membership from the genesis, epoch by epoch, and verifies signed headers.
 *
 * <p>A certificate is valid only for the heights of its own epoch. An instance serves one proof
 * file, so the memberships in a forged file cannot affect another.
 */
final class LightClient {
  final Hash chain;
  /** Indexed by epoch. */
  final List<Membership> memberships = new ArrayList<>();
  /** Item n is the certificate that led from epoch n to the next. */
  final List<TrustReport.Link> links = new ArrayList<>();

  private final Genesis genesis;

  LightClient(Genesis genesis, Hash chain, Membership founding) {
    this.genesis = genesis;
    this.chain = chain;
    memberships.add(founding);
  }

  /** Verifies and adds the membership of the next epoch. */
  void advance(MembershipProof proof) {
    VerifiedHeader at = verify(proof.at());
    Membership next = proof.membership();
    Inclusions.checkVersion(proof.at().header(), next, proof.index(), proof.path(), proof.receipt());
    if (isKnown(next.epoch()) && memberships.get((int) next.epoch()).equals(next)) {
      return;
    }
    Membership last = memberships.get(memberships.size() - 1);
    check(next.epoch() == last.epoch() + 1 && at.epoch() == last.epoch(), "not_next_epoch", "a membership is out of sequence");
    check(next.height() == at.height(), "value_mismatch", "a membership names another height than that of its block");
    boolean keepsMembers = next.members().size() >= last.members().size() && IntStream.range(0, last.members().size())
        .allMatch(number -> next.members().get(number).certificate().equals(last.members().get(number).certificate()));
    check(keepsMembers && next.rules().finality() == last.rules().finality(), "broken_succession", "a member or the finality has changed");
    memberships.add(next);
    links.add(at.link());
  }

  /** Verifies the version, chain id and certificate of a header. */
  VerifiedHeader verify(SignedHeader signed) {
    Header header = signed.header();
    List<Vote> votes = signed.certificate().votes();
    check(header.version() == 1, "header_version", "the version of a header is not 1");
    check(header.chain().equals(chain), "wrong_chain", "a header is of another ledger");
    // Later checks compare these as signed numbers.
    check(header.height() >= 0 && header.timeMs() >= 0, "value_mismatch", "the height or time of a header is out of range");
    Membership membership = membershipAt(signed.certificate().epoch(), header.height());
    if (Governors.isRecovery(votes)) {
      return Governors.verify(genesis, signed);
    }
    Quorum needed = Quorums.needed(membership);
    check(votes.size() >= needed.signers(), "not_enough_votes", votes.size() + " votes are fewer than the quorum of " + needed.signers());
    checkOrder(votes);
    Hash hash = Ids.header(header);
    List<Member> signers = votes.stream().map(vote -> voter(membership, header.height(), hash, vote)).toList();
    int executors = Quorums.count(signers.stream()).executors();
    check(executors >= needed.executors(), "not_enough_executors", "fewer than " + needed.executors() + " executors signed");
    List<String> names = signers.stream().map(member -> member.certificate().name()).toList();
    return new VerifiedHeader(header.height(), header.timeMs(), hash, membership.epoch(), names, executors, Quorums.voters(membership));
  }

  /** Returns the latest membership that was created at or below {@code height}. */
  Membership membershipAfter(long height) {
    return memberships.stream().takeWhile(membership -> membership.height() <= height).reduce((earlier, later) -> later).orElseThrow();
  }

  static void checkOrder(List<Vote> votes) {
    for (int index = 1; index < votes.size(); index++) {
      check(votes.get(index - 1).voter() < votes.get(index).voter(), "vote_order", "the votes are repeated or out of order");
    }
  }

  private boolean isKnown(long epoch) {
    return 0 <= epoch && epoch < memberships.size();
  }

  private Membership membershipAt(long epoch, long height) {
    check(isKnown(epoch), "unknown_epoch", "the file lacks the membership of epoch " + epoch);
    Membership membership = memberships.get((int) epoch);
    boolean hasBegun = epoch == 0 || height > membership.height();
    boolean hasEnded = epoch + 1 < memberships.size() && height > memberships.get((int) epoch + 1).height();
    check(hasBegun && !hasEnded, "wrong_epoch", "height " + height + " is not in epoch " + epoch);
    return membership;
  }

  private static Member voter(Membership membership, long height, Hash header, Vote vote) {
    boolean isVoter = vote.voter() < membership.members().size() && membership.members().get(vote.voter()).status() == MemberStatus.VOTING;
    check(isVoter, "unknown_voter", "member " + vote.voter() + " does not vote");
    Member member = membership.members().get(vote.voter());
    Hash digest = Hash.tagged("kanjo/vote/1", Codecs.U64.encode(membership.epoch()), Codecs.U64.encode(height), header.toArray(),
        vote.answer().toArray());
    var key = new PublicKey(PublicKey.Kind.ED25519, member.certificate().voteKey());
    check(key.verify(digest, vote.signature()), "bad_vote", "the signature of member " + vote.voter() + " is invalid");
    return member;
  }
}
