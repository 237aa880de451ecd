package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import org.kanjo.codec.Codecs;
import org.kanjo.types.*;

/** Recovery certificates: the governors of the genesis sign in place of a quorum that is lost. */
final class Governors {
  /** The voter number of the first governor's first key. */
  private static final int KEY_FIRST = 0x8000;

  private record Key(String governor, PublicKey key) {}

  private Governors() {}

  static boolean isRecovery(List<Vote> votes) {
    return !votes.isEmpty() && votes.get(0).voter() >= KEY_FIRST;
  }

  /** Verifies the votes of a recovery certificate. */
  static VerifiedHeader verify(Genesis genesis, SignedHeader signed) {
    List<String> governors = genesis.cluster().governors();
    List<Key> keys = governors.stream().flatMap(name -> access(genesis, name).keys().stream().map(key -> new Key(name, key))).toList();
    Header header = signed.header();
    Hash hash = Ids.header(header);
    long epoch = signed.certificate().epoch();
    Hash digest = Hash.tagged("kanjo/recovery/1", Codecs.U64.encode(epoch), Codecs.U64.encode(header.height()), hash.toArray());
    LightClient.checkOrder(signed.certificate().votes());
    List<String> owners = new ArrayList<>();
    for (Vote vote : signed.certificate().votes()) {
      int index = vote.voter() - KEY_FIRST;
      boolean isUsable = index < keys.size() && keys.get(index).key().kind() == PublicKey.Kind.ED25519;
      check(isUsable, "unknown_governor", "voter " + vote.voter() + " is not a governor's Ed25519 key");
      Key key = keys.get(index);
      check(vote.answer().equals(Hash.ZERO) && key.key().verify(digest, vote.signature()), "bad_vote",
          "the signature of " + key.governor() + " is invalid");
      owners.add(key.governor());
    }
    List<String> names = governors.stream().filter(it -> Collections.frequency(owners, it) >= access(genesis, it).threshold()).toList();
    int needed = Math.max(genesis.cluster().threshold(), 1);
    check(names.size() >= needed, "not_enough_governors", "a recovery needs " + needed + " governors");
    return new VerifiedHeader(header.height(), header.timeMs(), hash, epoch, names, 0, governors.size());
  }

  private static Access.Shared access(Genesis genesis, String name) {
    Access access = genesis.users().stream().filter(user -> user.name().equals(name)).findFirst()
        .orElseThrow(() -> new ProofException("genesis", "a governor is not a user of the genesis")).access();
    return access instanceof Access.Shared shared ? shared : new Access.Shared(1, List.of(((Access.Single) access).value()));
  }
}
