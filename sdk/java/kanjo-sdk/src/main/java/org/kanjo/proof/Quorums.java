package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;
import org.bouncycastle.math.ec.rfc8032.Ed25519;
import org.kanjo.types.*;

/** The quorum rules, and the membership of epoch 0. */
final class Quorums {
  private static final int VOTERS_MAX = 1_024;

  private Quorums() {}

  /**
   * Returns the membership of epoch 0, after checking the parts of the genesis that certificates
   * depend on.
   */
  static Membership founding(Genesis genesis) {
    List<Voter> voters = genesis.voters();
    Integer protocol = ProofVerifier.STARTING_PROTOCOLS.get(genesis.version());
    check(protocol != null, "genesis", "the ledger was created by another build of Kanjo");
    check(voters.size() <= VOTERS_MAX, "genesis", "the genesis has more than 1,024 voters");
    check(voters.stream().map(Voter::key).distinct().count() == voters.size(), "genesis", "two voters have the same key");
    check(voters.stream().map(Voter::name).distinct().count() == voters.size(), "genesis", "two voters have the same name");
    check(voters.stream().allMatch(voter -> Ed25519.validatePublicKeyPartial(voter.key().toArray(), 0)), "genesis",
        "a voter's key is weak");
    List<Member> members = voters.stream().map(voter -> new Member(certificate(voter), MemberStatus.VOTING, 0, "", protocol)).toList();
    Cluster cluster = genesis.cluster();
    Quorum size = count(members.stream());
    Quorum usual = defaultFloor(cluster.finality(), size);
    Quorum floor = Objects.requireNonNullElse(cluster.floor(), usual);
    Quorum base = meets(floor, usual) ? floor : null;
    boolean isValid = 1 <= floor.executors() && floor.executors() <= floor.signers() && meets(size, floor);
    check(isValid && (base != null || cluster.finality() == FinalityMode.MAJORITY), "genesis", "the quorum floor is invalid");
    var rules = new QuorumRules(cluster.finality(), floor, base);
    return new Membership(0, new Links(0, Hash.ZERO, Hash.ZERO), 0, members, cluster.measurements(), rules, protocol, null);
  }

  /** Returns the votes that a certificate of this membership needs. */
  static Quorum needed(Membership membership) {
    Quorum floor = membership.rules().floor();
    var established = membership.members().stream()
        .filter(it -> it.status() != MemberStatus.STANDBY && it.status() != MemberStatus.REMOVED);
    Quorum least = membership.rules().finality() == FinalityMode.MAJORITY
        ? new Quorum(voters(membership) / 2 + 1, 1)
        : defaultFloor(FinalityMode.BYZANTINE, count(established));
    return new Quorum(Math.max(least.signers(), floor.signers()), Math.max(least.executors(), floor.executors()));
  }

  static int voters(Membership membership) {
    return (int) membership.members().stream().filter(member -> member.status() == MemberStatus.VOTING).count();
  }

  static Quorum count(Stream<Member> members) {
    List<MemberKind> kinds = members.map(member -> member.certificate().kind()).toList();
    return new Quorum(kinds.size(), Collections.frequency(kinds, MemberKind.EXECUTOR));
  }

  static boolean meets(Quorum found, Quorum needed) {
    return found.signers() >= needed.signers() && found.executors() >= needed.executors();
  }

  private static Quorum defaultFloor(FinalityMode finality, Quorum size) {
    int twoThirds = 2 * size.executors() / 3 + 1;
    return finality == FinalityMode.MAJORITY
        ? new Quorum(size.signers() / 2 + 1, size.executors() >= 3 ? 2 : 1)
        : new Quorum(twoThirds, twoThirds);
  }

  private static NodeCertificate certificate(Voter voter) {
    VoterEndpoint endpoint = Objects.requireNonNullElse(voter.endpoint(), new VoterEndpoint(new Bytes(new byte[32]), "", "", null));
    return new NodeCertificate(voter.name(), voter.kind(), voter.key(), endpoint.key(), endpoint.address(), endpoint.api(),
        endpoint.attestor());
  }
}
