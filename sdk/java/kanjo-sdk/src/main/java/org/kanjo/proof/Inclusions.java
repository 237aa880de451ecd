package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.util.List;
import java.util.TreeSet;
import org.kanjo.types.*;

/** Checks that rows, receipts and transactions are under the roots of a header. */
final class Inclusions {
  private Inclusions() {}

  /** Checks that a row is current, and returns its table and key. */
  static RowId checkRow(Header header, ProvenRow row) {
    RowId id = RowId.of(row.record());
    Merkle.checkLeaf(header, id, Merkle.leaf(id.key(), row.next(), Ids.record(row.record())), row.path());
    return id;
  }

  static void checkAbsence(Header header, RowId row, ProvenLeaf low) {
    boolean isBetween = low.leaf().key().compareTo(row.key()) < 0 && row.key().compareTo(low.leaf().next()) < 0;
    check(isBetween, "not_between", "the key is not between the leaf and its successor");
    check(Runs.checkLow(header, KeyRange.of(row), low).isEmpty(), "not_between", "a row has the key");
  }

  /** Checks that {@code rows} are exactly the rows of the range. */
  static void checkRange(Header header, KeyRange range, ProvenLeaf low, List<ProvenRow> rows) {
    var first = new RowId(range.table(), range.from());
    boolean isOnePartition = first.partition() == new RowId(range.table(), range.to()).partition();
    check(!range.from().equals(Hash.ZERO) && !range.isEmpty() && isOnePartition, "invalid_range", "the range is empty or spans partitions");
    check(low.leaf().key().compareTo(range.from()) < 0, "low_not_below", "the first leaf is not below the range");
    // The keys that rows must still have: the unlinked ones, and the next linked one.
    var expected = new TreeSet<>(Runs.checkLow(header, range, low));
    expected.add(low.leaf().next());
    for (ProvenRow row : rows) {
      RowId id = checkRow(header, row);
      check(id.table() == range.table(), "wrong_record", "a row is of another table");
      check(id.key().equals(expected.pollFirst()), "broken_list", "a row is missing or out of order");
      check(range.contains(KeyRange.of(id)), "outside_range", "a row is outside the range");
      if (!row.next().equals(Hash.ZERO)) {
        expected.add(row.next());
      }
    }
    check(expected.first().compareTo(range.to()) > 0, "truncated_range", "rows are missing at the end");
  }

  /** Checks that a record was created in this block, by the transaction of {@code proven}. */
  static void checkVersion(Header header, LedgerRecord record, long index, List<Hash> path, ProvenReceipt proven) {
    Hash creator = RowId.links(record).transaction();
    checkReceipt(header, proven);
    Receipt receipt = proven.receipt();
    check(receipt.transaction().equals(creator), "receipt_mismatch", "the receipt is of another transaction than the record");
    Merkle.checkInclusion(Ids.record(record), index, receipt.rows(), path, receipt.rowsRoot(), "rows");
  }

  static void checkReceipt(Header header, ProvenReceipt proven) {
    // The genesis has no transactions, but one receipt that covers its rows.
    long size = header.height() == 0 ? 1 : header.transactions();
    Merkle.checkInclusion(Ids.receipt(proven.receipt()), proven.position(), size, proven.path(), header.receiptsRoot(), "receipts");
  }

  /** Returns the time of the header, or that which a transaction carried from another ledger keeps. */
  private static long timeOf(Header header, ProvenTransaction proven, ProvenReceipt receipt) {
    List<Operation> operations = proven.signed().body().operations();
    if (receipt.receipt().result() == ResultCode.OK
        && operations.size() == 1
        && operations.getFirst() instanceof Operation.Carry carry
        && carry.step() instanceof CarryStep.Transaction carried) {
      return carried.value().timeMs();
    }
    return header.timeMs();
  }

  /** Checks a transaction against the header and a receipt that has been checked. */
  static void checkTransaction(Header header, ProvenTransaction proven, ProvenReceipt receipt) {
    TransactionRecord record = proven.record();
    check(proven.signed().body().chain().equals(header.chain()), "wrong_chain", "the transaction is of another ledger");
    Hash id = Ids.transaction(proven.signed().body());
    check(record.id().equals(id) && receipt.receipt().id().equals(id), "wrong_transaction", "the record or receipt has another id");
    check(record.witness().equals(Ids.witness(proven.signed())), "wrong_witness", "the record is of other signatures");
    boolean isInPlace = record.height() == header.height() && record.timeMs() == timeOf(header, proven, receipt) && record.position() == receipt.position();
    check(isInPlace, "value_mismatch", "the record has another height, time or position");
    Hash hash = Ids.record(record);
    check(receipt.receipt().transaction().equals(hash), "receipt_mismatch", "the receipt is of another record");
    Merkle.checkInclusion(hash, record.position(), header.transactions(), proven.path(), header.transactionsRoot(), "transactions");
  }
}
