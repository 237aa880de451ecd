package org.kanjo.proof;

import org.kanjo.types.FinalityMode;
import org.kanjo.types.Quorum;

/**
 * The evidence that a proof rests on.
 *
 * @param finality the finality mode of the genesis
 * @param required the minimum that the policy demanded of each link
 * @param weakestLink the first link with the fewest signers, from the genesis to the proof's
 *     headers
 * @param fewestExecutors the first link with the fewest executors
 * @param loweredFloor the lowest floor that governors lowered it to, or null if they never did
 * @param recovery the highest link that governors signed in a disaster recovery, or null. Blocks
 *     that were final before it may be missing from this history.
 * @param trustedHeight the height of the trusted header, up to which no minimum was demanded, or
 *     null
 */
public record TrustReport(
    FinalityMode finality, Quorum required, Link weakestLink, Link fewestExecutors, LoweredFloor loweredFloor, Link recovery,
    Long trustedHeight) {
  /**
   * A certificate that a proof depends on.
   *
   * @param epoch the epoch of the voters
   * @param height the height of the certified header
   * @param signed the numbers of signers and of the executors among them
   * @param voters the number of voters in the epoch
   */
  public record Link(long epoch, long height, Quorum signed, int voters) {}

  /**
   * A floor that is lower than that of the epoch before.
   *
   * @param epoch the first epoch with this floor
   * @param floor the floor
   */
  public record LoweredFloor(long epoch, Quorum floor) {}
}
