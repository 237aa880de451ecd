package org.kanjo;

import java.util.List;
import org.kanjo.api.FreezeView;
import org.kanjo.types.Direction;

/**
 * A wallet's funds in one token.
 *
 * @param balance its balance without the reserved funds; negative if it is overdrawn
 * @param reserved its funds in open holds
 * @param available the most that it could pay now, ignoring freezes and limits
 * @param booked its balance and its reserved funds, as on a statement
 * @param frozen the payments that freezes block now, or null; known once it has held the token
 * @param freezes those freezes, each with its end
 */
public record Balance(Money balance, Money reserved, Money available, Money booked, Direction frozen, List<FreezeView> freezes) {}
