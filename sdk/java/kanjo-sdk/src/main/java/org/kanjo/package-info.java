/** The client of a Kanjo ledger. Start with {@link org.kanjo.Kanjo}. */
package org.kanjo;
