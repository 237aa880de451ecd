package org.kanjo.proof;

import org.kanjo.types.Hash;
import org.kanjo.types.Table;
import org.kanjo.types.TokenRange;
import org.kanjo.types.WalletId;

/** The keys of a table from {@code from} to {@code to}, both inclusive. */
record KeyRange(Table table, Hash from, Hash to) {
  static final TokenRange ALL_TOKENS = new TokenRange(0, 0xffff_ffffL);

  static KeyRange of(RowId row) {
    return new KeyRange(row.table(), row.key(), row.key());
  }

  static KeyRange ofBalances(WalletId wallet, TokenRange tokens) {
    return new KeyRange(Table.WALLET_STATES, RowId.balance(wallet, tokens.first()).key(), RowId.balance(wallet, tokens.last()).key());
  }

  boolean isEmpty() {
    return from.compareTo(to) > 0;
  }

  boolean contains(KeyRange other) {
    return table == other.table && !other.isEmpty() && from.compareTo(other.from) <= 0 && other.to.compareTo(to) <= 0;
  }
}
