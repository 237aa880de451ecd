package org.kanjo.proof;

import java.util.List;
import org.kanjo.types.Hash;
import org.kanjo.types.Quorum;

/**
 * A summary of a header whose certificate is valid.
 *
 * @param height the height of the block
 * @param timeMs its time, in milliseconds since 1970-01-01 UTC
 * @param header the hash of the header
 * @param epoch the epoch of the membership that signed
 * @param signedBy the names of the voters who signed
 * @param executors how many of them executed the block: 0 if they are governors, in a disaster
 *     recovery
 * @param voters the number of voters in the epoch
 */
public record VerifiedHeader(long height, long timeMs, Hash header, long epoch, List<String> signedBy, int executors, int voters) {
  TrustReport.Link link() {
    return new TrustReport.Link(epoch, height, new Quorum(signedBy.size(), executors), voters);
  }
}
