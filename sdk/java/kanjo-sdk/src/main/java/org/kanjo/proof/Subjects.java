package org.kanjo.proof;

import java.util.function.Predicate;
import java.util.stream.Stream;
import org.kanjo.types.*;

/** Decides whether a valid proof answers the verifier's question. */
final class Subjects {
  private Subjects() {}

  static boolean isAnswered(Subject subject, Proof proof, VerifiedHeader at) {
    if (subject instanceof Subject.Row it) {
      return covers(proof, KeyRange.of(new RowId(it.table(), it.key())));
    } else if (subject instanceof Subject.Range it) {
      return covers(proof, new KeyRange(it.table(), it.from(), it.to()));
    } else if (subject instanceof Subject.Wallet it) {
      return isWallet(proof, it.wallet(), KeyRange.ALL_TOKENS::equals);
    } else if (subject instanceof Subject.WalletPage it) {
      return isWallet(proof, it.wallet(), tokens -> tokens.first() == it.from());
    } else if (subject instanceof Subject.AboutWallet it) {
      return covers(proof, KeyRange.of(RowId.of(Table.WALLETS, it.wallet())))
          || currentRanges(proof).anyMatch(KeyRange.ofBalances(it.wallet(), KeyRange.ALL_TOKENS)::contains);
    } else if (subject instanceof Subject.Version it) {
      LedgerRecord record = proof instanceof VersionProof past
          ? past.record()
          : proof instanceof StateProof now ? now.row().record() : null;
      return record != null && RowId.of(record).equals(new RowId(it.table(), it.key())) && RowId.links(record).version() == it.version();
    } else if (proof instanceof TransactionProof it) {
      return subject.equals(new Subject.Transaction(it.receipt().receipt().id()));
    } else if (proof instanceof BlockProof) {
      return subject.equals(new Subject.Block(at.height()));
    } else if (proof instanceof ExtendsProof it) {
      return subject.equals(new Subject.Extends(it.earlier().header().height(), at.height()));
    } else if (proof instanceof StatementProof it) {
      return subject.equals(new Subject.StatementPage(it.wallet(), it.token(), it.fromMs(), it.toMs(), it.after()))
          || subject.equals(new Subject.Statement(it.wallet(), it.token(), it.fromMs(), it.toMs()))
              && it.after() == null && ProvenStatement.of(it, at).next() == null;
    }
    return false;
  }

  private static boolean isWallet(Proof proof, WalletId wallet, Predicate<TokenRange> isWanted) {
    RowId row = RowId.of(Table.WALLETS, wallet);
    return proof instanceof WalletProof it && RowId.of(it.wallet().record()).equals(row) && isWanted.test(it.tokens())
        || proof instanceof AbsenceProof && covers(proof, KeyRange.of(row));
  }

  private static boolean covers(Proof proof, KeyRange wanted) {
    return currentRanges(proof).anyMatch(range -> range.contains(wanted));
  }

  /** Returns the ranges whose current rows the proof shows completely. */
  private static Stream<KeyRange> currentRanges(Proof proof) {
    if (proof instanceof StateProof it) {
      return Stream.of(KeyRange.of(RowId.of(it.row().record())));
    } else if (proof instanceof AbsenceProof it) {
      return Stream.of(KeyRange.of(new RowId(it.table(), it.key())));
    } else if (proof instanceof RangeProof it) {
      return Stream.of(new KeyRange(it.table(), it.from(), it.to()));
    } else if (proof instanceof RangesProof it) {
      return it.ranges().stream().map(range -> new KeyRange(range.table(), range.from(), range.to()));
    } else if (proof instanceof WalletProof it && it.wallet().record() instanceof WalletRecord wallet) {
      return Stream.of(KeyRange.of(RowId.of(wallet)), KeyRange.ofBalances(wallet.id(), it.tokens()));
    }
    return proof instanceof ReversalProof it ? currentRanges(it.reversal()) : Stream.empty();
  }
}
