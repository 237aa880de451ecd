package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.math.BigInteger;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import org.kanjo.types.*;

/**
 * All journal entries of a wallet in one token and a range of time, or one page of them. Amounts
 * are in smallest units.
 *
 * @param opening the wallet's accounts before the first entry
 * @param closing its accounts after the last entry
 * @param entries the entries, oldest first
 * @param next the {@code after} of the following page, or null on the last page
 * @param isFinal whether this is the last page and the range is over, so that no entry can be added
 */
public record ProvenStatement(Balances opening, Balances closing, List<Entry> entries, Long next, boolean isFinal) {
  /**
   * The two accounts of a wallet.
   *
   * @param balanceMinor its balance less its overdraft, without the reserved funds
   * @param reservedMinor its funds in open holds
   */
  public record Balances(BigInteger balanceMinor, BigInteger reservedMinor) {
    private static final Balances ZERO = new Balances(BigInteger.ZERO, BigInteger.ZERO);

    /** Returns the booked balance, which includes the reserved funds. */
    public BigInteger bookedMinor() {
      return balanceMinor.add(reservedMinor);
    }

    private static Balances of(WalletStateRecord state) {
      StateExtra extra = state.extra();
      return extra == null
          ? new Balances(state.balanceMinor(), BigInteger.ZERO)
          : new Balances(state.balanceMinor().subtract(extra.overdraftMinor()), extra.reservedMinor());
    }

    private Balances add(JournalAccount account, BigInteger amount) {
      return account instanceof JournalAccount.Balance
          ? new Balances(balanceMinor.add(amount), reservedMinor)
          : new Balances(balanceMinor, reservedMinor.add(amount));
    }
  }

  /**
   * One side of a posting.
   *
   * @param transactionId the id of the transaction
   * @param timeMs the time of its block, in milliseconds since 1970-01-01 UTC
   * @param number the number of the posting in the transaction
   * @param posting the posting
   * @param isDebit whether the wallet's account is the posting's {@code from}, rather than its
   *     {@code to}
   * @param after the wallet's accounts after this entry
   */
  public record Entry(Hash transactionId, long timeMs, long number, Posting posting, boolean isDebit, Balances after) {
    /** Returns whether the posting does more than set money aside or release it, within one wallet. */
    public boolean isBooked() {
      return !isWithinWallet(posting.from(), posting.to()) && !isWithinWallet(posting.to(), posting.from());
    }

    private static boolean isWithinWallet(JournalAccount one, JournalAccount other) {
      return one instanceof JournalAccount.Balance own && other.equals(new JournalAccount.Reserved(own.value()));
    }
  }

  /** Returns the content of a statement proof that {@link ProofVerifier} has accepted. */
  public static Proven<ProvenStatement> of(Proven<Proof> proven) {
    check(proven.value() instanceof StatementProof, "wrong_subject", "the proof is not a statement");
    return proven.map(proof -> of((StatementProof) proof, proven.at()));
  }

  /** Runs steps 2 to 9 of "Checking a statement", given that the anchor is valid at {@code at}. */
  static ProvenStatement of(StatementProof proof, VerifiedHeader at) {
    check(0 <= proof.fromMs() && proof.fromMs() < proof.toMs(), "invalid_range", "the range must end after it starts");
    checkChain(proof);
    List<StatementVersion> versions = proof.versions();
    StatementVersion base = base(proof);
    List<StatementVersion> rest = versions.subList(base == null ? 0 : 1, versions.size());
    boolean hasBound = !rest.isEmpty() && last(rest).journal().timeMs() >= proof.toMs();
    List<StatementVersion> page = rest.subList(0, rest.size() - (hasBound ? 1 : 0));
    boolean isInRange = page.stream().allMatch(it -> proof.fromMs() <= it.journal().timeMs() && it.journal().timeMs() < proof.toMs());
    check(isInRange && (base == null || base.journal().timeMs() < proof.toMs()), "outside_range", "a version is outside the range");
    boolean isLastPage = hasBound || !(proof.anchor() instanceof VersionProof);
    check(isLastPage || !page.isEmpty(), "truncated_range", "the page neither advances nor ends the statement");
    Balances opening = base == null ? Balances.ZERO : Balances.of(base.state());
    Balances closing = opening;
    List<Entry> entries = new ArrayList<>();
    for (StatementVersion version : page) {
      closing = apply(version, closing, entries);
    }
    Long next = isLastPage ? null : last(page).state().version();
    return new ProvenStatement(opening, closing, List.copyOf(entries), next, isLastPage && at.timeMs() >= proof.toMs());
  }

  private static void checkChain(StatementProof proof) {
    StatementAnchor anchor = proof.anchor();
    LedgerRecord record = anchor instanceof StateProof now
        ? now.row().record()
        : anchor instanceof VersionProof past ? past.record() : null;
    RowId row = anchor instanceof AbsenceProof absent ? new RowId(absent.table(), absent.key()) : RowId.of(record);
    check(row.equals(RowId.balance(proof.wallet(), proof.token())), "wrong_record", "the anchor is about another wallet or token");
    List<StatementVersion> versions = proof.versions();
    check(Objects.equals(versions.isEmpty() ? null : last(versions).state(), record), "broken_list",
        "the last version is not the anchor's");
    for (int index = 1; index < versions.size(); index++) {
      check(Ids.record(versions.get(index - 1).state()).equals(versions.get(index).state().previous()), "broken_list",
          "a version is missing");
    }
    for (StatementVersion version : versions) {
      Hash journal = Hash.tagged("kanjo/journal/1", StateJournal.CODEC.encode(version.journal()));
      check(journal.equals(version.state().journal()), "journal_mismatch", "the postings are not those of their version");
    }
  }

  /**
   * Returns the version that gives the opening balances, or null if the statement starts with the
   * wallet's first.
   */
  private static StatementVersion base(StatementProof proof) {
    StatementVersion first = proof.versions().isEmpty() ? null : proof.versions().get(0);
    boolean isBase = first != null
        && (proof.after() == null ? first.journal().timeMs() < proof.fromMs() : first.state().version() == proof.after());
    check(isBase || proof.after() == null && (first == null || first.state().version() == 1), "truncated_range", "the start is missing");
    return isBase ? first : null;
  }

  /** Appends the entries of one version, and returns the accounts after them. */
  private static Balances apply(StatementVersion version, Balances before, List<Entry> entries) {
    StateJournal journal = version.journal();
    WalletId wallet = version.state().wallet();
    var own = List.of(new JournalAccount.Balance(wallet), new JournalAccount.Reserved(wallet));
    Balances after = before;
    for (NumberedPosting numbered : journal.postings()) {
      Posting posting = numbered.posting();
      for (boolean isDebit : new boolean[] {true, false}) {
        JournalAccount account = isDebit ? posting.from() : posting.to();
        if (own.contains(account) && posting.token() == version.state().token()) {
          after = after.add(account, isDebit ? posting.amountMinor().negate() : posting.amountMinor());
          entries.add(new Entry(journal.transaction(), journal.timeMs(), numbered.number(), posting, isDebit, after));
        }
      }
    }
    check(after.equals(Balances.of(version.state())), "journal_mismatch", "the postings do not lead to the balances of their version");
    return after;
  }

  private static StatementVersion last(List<StatementVersion> versions) {
    return versions.get(versions.size() - 1);
  }
}
