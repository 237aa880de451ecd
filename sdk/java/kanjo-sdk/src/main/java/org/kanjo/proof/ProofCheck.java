package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import org.kanjo.types.*;

/**
 * The checks of each kind of proof, in the order of the specification: a certificate first, and
 * then the paths to its header.
 */
final class ProofCheck {
  /** A header whose certificate is valid. */
  record Block(Header header, VerifiedHeader summary) {}

  /** The headers of the proof, in the order in which they were verified. */
  final List<Block> blocks = new ArrayList<>();

  private final LightClient client;

  ProofCheck(LightClient client) {
    this.client = client;
  }

  /** Verifies a proof, and returns the header at which its fact holds. */
  VerifiedHeader verify(Proof proof) {
    int first = blocks.size();
    if (proof instanceof StateProof it) {
      Inclusions.checkRow(certify(it.at()), it.row());
    } else if (proof instanceof AbsenceProof it) {
      Inclusions.checkAbsence(certify(it.at()), new RowId(it.table(), it.key()), it.low());
    } else if (proof instanceof RangeProof it) {
      Inclusions.checkRange(certify(it.at()), new KeyRange(it.table(), it.from(), it.to()), it.low(), it.rows());
    } else if (proof instanceof RangesProof it) {
      Header header = certify(it.at());
      it.ranges().forEach(range -> checkRange(header, range));
    } else if (proof instanceof WalletProof it) {
      checkWallet(certify(it.at()), it);
    } else if (proof instanceof VersionProof it) {
      checkVersion(certify(it.at()), it);
    } else if (proof instanceof TransactionProof it) {
      Header header = certify(it.at());
      Inclusions.checkReceipt(header, it.receipt());
      Inclusions.checkTransaction(header, it.transaction(), it.receipt());
    } else if (proof instanceof BlockProof it) {
      Header header = certify(it.at());
      Optional.ofNullable(it.within()).ifPresent(later -> checkLater(header, later));
    } else if (proof instanceof ExtendsProof it) {
      checkExtension(certify(it.earlier()), it);
      return blocks.get(first + 1).summary;
    } else if (proof instanceof ReversalProof it) {
      return checkReversal(it);
    } else {
      var statement = (StatementProof) proof;
      ProvenStatement.of(statement, verify((Proof) statement.anchor()));
    }
    return blocks.get(first).summary;
  }

  private Header certify(SignedHeader signed) {
    blocks.add(new Block(signed.header(), client.verify(signed)));
    return signed.header();
  }

  private static void checkRange(Header header, ProvenRange proven) {
    var range = new KeyRange(proven.table(), proven.from(), proven.to());
    check(proven.filter() == null || range.equals(PrimaryKeys.bounds(proven.filter(), proven.from())), "key_mismatch",
        "the keys do not follow from the filter");
    Inclusions.checkRange(header, range, proven.low(), proven.rows());
  }

  private static void checkWallet(Header header, WalletProof proof) {
    WalletRecord wallet = expect(proof.wallet().record(), WalletRecord.class);
    Inclusions.checkRow(header, proof.wallet());
    Inclusions.checkRange(header, KeyRange.ofBalances(wallet.id(), proof.tokens()), proof.low(), proof.states());
  }

  private static void checkVersion(Header header, VersionProof proof) {
    Inclusions.checkVersion(header, proof.record(), proof.index(), proof.path(), proof.receipt());
    if (proof.transaction() != null) {
      Inclusions.checkTransaction(header, proof.transaction(), proof.receipt());
    }
  }

  private Header checkLater(Header earlier, LaterHeader proof) {
    Header later = certify(proof.at());
    check(later.height() > earlier.height(), "not_later", "the later header is not above the earlier one");
    Merkle.checkInclusion(Ids.header(earlier), earlier.height(), later.height(), proof.path(), later.historyRoot(), "history");
    return later;
  }

  private void checkExtension(Header earlier, ExtendsProof proof) {
    Header later = checkLater(earlier, proof.later());
    check(Merkle.isConsistent(earlier.height(), later.height(), earlier.historyRoot(), later.historyRoot(), proof.consistency()),
        "merkle_path", "the later history does not extend the earlier one");
  }

  private VerifiedHeader checkReversal(ReversalProof proof) {
    verify(proof.original());
    VerifiedHeader at = verify(proof.reversal());
    check(at.header().equals(verify(proof.action()).header()), "header_mismatch", "the reversal and its action are at different headers");
    ReversalRecord reversal = expect(proof.reversal().row().record(), ReversalRecord.class);
    ActionRecord action = expect(proof.action().row().record(), ActionRecord.class);
    TransactionRecord original = proof.original().transaction().record();
    check(reversal.original().equals(original.id()), "wrong_transaction", "the reversal is of another transaction");
    check(reversal.originalRecord().equals(Ids.record(original)), "original_mismatch", "the reversal is of another record");
    check(action.id().equals(reversal.action()), "action_mismatch", "the reversal names another action");
    check(action.status() instanceof ActionStatus.Done, "action_not_executed", "the action was not executed");
    boolean isOrdered = action.action() instanceof AdminAction.Reverse order && order.token() == reversal.token()
        && Stream.concat(order.payments().stream(), order.trail().stream())
            .anyMatch(part -> part.payment().transaction().equals(original.id()));
    check(isOrdered, "not_ordered", "the action does not order this reversal");
    return at;
  }

  private static <T> T expect(LedgerRecord record, Class<T> type) {
    check(type.isInstance(record), "wrong_record", "expected a " + type.getSimpleName());
    return type.cast(record);
  }
}
