package org.kanjo;

import java.io.ByteArrayOutputStream;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.TreeMap;
import org.kanjo.api.Accrual;
import org.kanjo.api.AccrualPage;
import org.kanjo.api.TrialBalance;
import org.kanjo.api.TrialBalanceLine;
import org.kanjo.codec.Codecs;
import org.kanjo.types.AdminAction;
import org.kanjo.types.ClosingLine;
import org.kanjo.types.Hash;

/** What the books of a token commit to. See {@code docs/concepts/books.md}. */
public final class Books {
  private Books() {}

  /** Returns the digest with which a close commits to the lines of a dated trial balance. */
  public static Hash digest(TrialBalance report) {
    InvalidArgumentException.check(report.date() != null, "expected a trial balance as of a date");
    List<ClosingLine> lines = closingLines(report);
    var bytes = new ByteArrayOutputStream();
    lines.forEach(line -> bytes.writeBytes(ClosingLine.CODEC.encode(line)));
    return Hash.tagged("kanjo/trial/1", Codecs.U32.encode(report.token()), Codecs.DATE.encode(report.date()),
        Codecs.U32.encode((long) lines.size()), bytes.toByteArray());
  }

  /** Returns the sums by account and category that are not zero, in the order of a close. */
  private static List<ClosingLine> closingLines(TrialBalance report) {
    var sums = new TreeMap<TrialBalanceLine, List<BigInteger>>(Comparator.<TrialBalanceLine, String>comparing(it -> it.account().toString())
        .thenComparing(it -> category(it).getBytes(StandardCharsets.UTF_8), Arrays::compareUnsigned));
    report.lines().stream().filter(it -> it.debitMinor().add(it.creditMinor()).signum() > 0).forEach(it ->
        sums.merge(it, List.of(it.debitMinor(), it.creditMinor()), (a, b) -> List.of(a.get(0).add(b.get(0)), a.get(1).add(b.get(1)))));
    return sums.entrySet().stream().map(it ->
        new ClosingLine(it.getKey().account().toString(), category(it.getKey()), it.getValue().get(0), it.getValue().get(1))).toList();
  }

  /**
   * Returns the action that closes the books with a trial balance. It commits to the lines that the
   * caller has seen, whatever digest the node has sent with them.
   */
  public static AdminAction closingAction(TrialBalance report) {
    InvalidArgumentException.check(report.isOver(), "expected a trial balance as of a date that had ended by its last block");
    return new AdminAction.ClosePeriod(report.token(), report.date(), report.height(), digest(report), closingLines(report));
  }

  /**
   * Returns the accruals of a page that are above zero, and were not already paid through the
   * period's last day. One that overlaps another paid period stays, so that the ledger refuses it.
   */
  public static List<Accrual> dueAccruals(AccrualPage page) {
    return page.accruals().stream()
        .filter(it -> it.amountMinor().signum() > 0 && !page.terms().period().last().equals(it.accruedThrough())).toList();
  }

  private static String category(TrialBalanceLine line) {
    return Objects.requireNonNullElse(line.category(), "");
  }
}
