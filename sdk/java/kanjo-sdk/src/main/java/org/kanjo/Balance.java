package org.kanjo;

/**
 * A wallet's funds in one token.
 *
 * @param balance its balance without the reserved funds; negative if it is overdrawn
 * @param reserved its funds in open holds
 * @param available the most that it could pay now, ignoring freezes and limits
 */
public record Balance(Money balance, Money reserved, Money available) {}
