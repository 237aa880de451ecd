package org.kanjo;

import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import org.kanjo.api.RecordView;
import org.kanjo.proof.ProofException;
import org.kanjo.proof.ProofVerifier;
import org.kanjo.proof.Proven;
import org.kanjo.proof.ProvenStatement;
import org.kanjo.proof.RowId;
import org.kanjo.types.*;

/**
 * Fetches proofs and verifies them from the genesis, so that the answers do not depend on the
 * node's honesty. Every method throws {@link ProofException} if the proof is invalid, does not meet
 * the trust policy or is about something else. Get one from {@link Kanjo#prove()}.
 */
public final class Prover {
  private final Transport transport;
  private final ProofVerifier verifier;
  private final TrustPolicy trust;
  private final Duration maxAge;

  Prover(Transport transport, Genesis genesis, TrustPolicy trust, Duration maxAge) {
    this.transport = transport;
    verifier = new ProofVerifier(genesis);
    this.trust = trust;
    this.maxAge = maxAge;
  }

  Membership firstMembership() {
    return verifier.firstMembership();
  }

  /**
   * Proves all balances of a wallet, by token number; empty if the wallet does not exist. With more
   * than 1,000 tokens, each page has its own header, and the result has that of the last.
   */
  public Proven<Optional<Map<Long, WalletStateRecord>>> wallet(WalletId wallet) {
    Map<Long, WalletStateRecord> states = new TreeMap<>();
    for (long from = 0; ; ) {
      Proven<Proof> page = fetch("/v1/proofs/wallets/" + wallet + "?from_token=" + from, new Subject.WalletPage(wallet, from));
      if (!(page.value() instanceof WalletProof proof)) {
        return page.map(absence -> Optional.empty());
      }
      proof.states().stream().map(row -> (WalletStateRecord) row.record()).forEach(state -> states.put(state.token(), state));
      if (proof.tokens().last() == 0xffff_ffffL) {
        return page.map(last -> Optional.of(states));
      }
      // Valid pages of one token each could otherwise go on for 2^32 requests.
      if (proof.states().isEmpty()) {
        throw new ProofException("truncated_range", "a page of the wallet is empty, but not the last");
      }
      from = proof.tokens().last() + 1;
    }
  }

  /** Proves that a transaction is in a final block, and its result, which can be a failure. */
  public Proven<Receipt> transaction(Hash id) {
    return fetch("/v1/proofs/transactions/" + id, new Subject.Transaction(id)).map(proof -> ((TransactionProof) proof).receipt().receipt());
  }

  /**
   * Proves that these are all entries of a wallet's statement. The result has the header of its
   * last page.
   */
  public Proven<ProvenStatement> statement(WalletId wallet, Token token, DateRange dates) {
    List<ProvenStatement> pages = new ArrayList<>();
    for (Long after = null; ; ) {
      String path = Transport.query("/v1/proofs/wallets/" + wallet + "/statement",
          "token", token.id(), "from_ms", dates.fromMs(), "to_ms", dates.toMs(), "after", after);
      var page = ProvenStatement.of(fetch(path, new Subject.StatementPage(wallet, token.id(), dates.fromMs(), dates.toMs(), after)));
      pages.add(page.value());
      after = page.value().next();
      if (after == null) {
        var entries = pages.stream().flatMap(it -> it.entries().stream()).toList();
        return page.map(last -> new ProvenStatement(pages.get(0).opening(), last.closing(), entries, null, last.isFinal()));
      }
    }
  }

  /**
   * Proves the current version of any row; empty if it is not in the state. For a retired hold,
   * payment request, bundle, schedule, action, claim or EVM receipt, this is its last version, with
   * the header of that block.
   */
  public Proven<Optional<LedgerRecord>> record(RowId row) {
    try {
      return current(row);
    } catch (ApiException error) {
      if (!error.code().equals("retired")) {
        throw error;
      }
    }
    String path = "/records/" + row.table() + "/" + row.key();
    long version = lastVersion(transport.get("/v1" + path, RecordView.CODEC).record());
    return fetch("/v1/proofs" + path + "?version=" + version, new Subject.Version(row.table(), row.key(), version)).map(proof -> {
      if (!(proof instanceof VersionProof last) || lastVersion(last.record()) != version) {
        throw new ProofException("wrong_subject", "the proof is not of the last version");
      }
      return Optional.of(last.record());
    });
  }

  /** Returns the version of an item, which must be the last that it can have. */
  private static long lastVersion(LedgerRecord record) {
    if (record instanceof PendingRecord it && !(it.status() instanceof PendingStatus.Open)) {
      return it.links().version();
    } else if (record instanceof PaymentRequestRecord it && it.status() != PaymentRequestStatus.OPEN) {
      return it.links().version();
    } else if (record instanceof BundleRecord it && it.status() != BundleStatus.OPEN) {
      return it.links().version();
    } else if (record instanceof ScheduleRecord it && it.status() != ScheduleStatus.ACTIVE && it.status() != ScheduleStatus.WAITING) {
      return it.links().version();
    } else if (record instanceof ActionRecord it
        && (it.status() instanceof ActionStatus.Done || it.status() instanceof ActionStatus.Rejected
            || it.status() instanceof ActionStatus.Expired)) {
      return it.links().version();
    } else if (record instanceof ClaimRecord it && it.paidMinor().compareTo(it.amountMinor()) >= 0) {
      return it.links().version();
    } else if (record instanceof EvmReceiptRecord it) {
      return it.links().version();
    }
    throw new ProofException("wrong_subject", "the row can have a later version");
  }

  /** Proves a token's row at any age, for its symbol and decimals, which never change. */
  Optional<LedgerRecord> anyVersionOfToken(long id) {
    return current(RowId.token(id), null).value();
  }

  private Proven<Optional<LedgerRecord>> current(RowId row) {
    return current(row, maxAge);
  }

  private Proven<Optional<LedgerRecord>> current(RowId row, Duration maxAge) {
    String path = row.table() == Table.TOKENS
        // This path needs no permission to read records.
        ? "/v1/proofs/tokens/" + Integer.toUnsignedString(ByteBuffer.wrap(row.key().toArray()).getInt())
        : "/v1/proofs/records/" + row.table() + "/" + row.key();
    return fetch(path, new Subject.Row(row.table(), row.key()), maxAge).map(proof -> {
      if (!(proof instanceof StateProof || proof instanceof AbsenceProof)) {
        throw new ProofException("wrong_subject", "the proof is not of one row");
      }
      return proof instanceof StateProof state ? Optional.of(state.row().record()) : Optional.empty();
    });
  }

  /**
   * Proves the current state of a hold. Throws {@link ApiException} with the code
   * {@code unknown_pending} if there is none.
   */
  public Proven<PendingRecord> hold(PendingId hold) {
    return record(RowId.of(Table.PENDING_PAYMENTS, hold))
        .map(record -> (PendingRecord) record.orElseThrow(() -> new ApiException(404, "unknown_pending", "there is no hold " + hold, "")));
  }

  /** Proves the value of a contract's storage slot, which is zero if it was never written. */
  public Proven<BigInteger> storage(Address contract, BigInteger slot) {
    InvalidArgumentException.check(slot.signum() >= 0 && slot.bitLength() <= 256, "a slot is an unsigned 256-bit integer");
    Hash word = Hash.parse("%064x".formatted(slot));
    return current(RowId.storage(contract, word)).map(record -> record.map(EvmStorageRecord.class::cast).map(row -> {
      if (!row.address().equals(contract) || !row.slot().equals(word)) {
        throw new ProofException("wrong_subject", "another slot has this key");
      }
      return new BigInteger(1, row.value().toArray());
    }).orElse(BigInteger.ZERO));
  }

  /**
   * Proves a transaction's calls, by its Ethereum hash if it has one, and otherwise by its id.
   * Receipts are retired, so {@code unknown_record} does not prove that there was none.
   */
  public Proven<EvmReceiptRecord> evmReceipt(Hash transaction) {
    return existing(new RowId(Table.EVM_RECEIPTS, transaction), EvmReceiptRecord.class);
  }

  /** Proves a transfer. Its result is null in flight, and then OK or the reason for its refund. */
  public Proven<BridgeTransferRecord> bridgeTransfer(BridgeId bridge, BridgeDirection direction, long sequence) {
    return existing(RowId.bridgeTransfer(bridge, direction, sequence), BridgeTransferRecord.class);
  }

  private <T> Proven<T> existing(RowId row, Class<T> kind) {
    return record(row).map(it -> kind.cast(it.orElseThrow(() -> new ApiException(404, "unknown_record", "the state has no " + row, ""))));
  }

  private Proven<Proof> fetch(String path, Subject subject) {
    return fetch(path, subject, maxAge);
  }

  private Proven<Proof> fetch(String path, Subject subject, Duration maxAge) {
    ProofFile file = ProofVerifier.parse(transport.get(path));
    // Only a proof of the current state can be stale; the others are at the block of a past event.
    boolean isPast = file.proof() instanceof TransactionProof || file.proof() instanceof VersionProof
        || file.proof() instanceof StatementProof it && it.anchor() instanceof VersionProof;
    TrustPolicy policy = trust.withSubject(subject);
    if (maxAge != null && !isPast) {
      policy = policy.withMaxAge(new MaxAge(System.currentTimeMillis(), maxAge.toMillis()));
    }
    if (trust.trustedHeader() != null) {
      long height = verifier.verify(file, policy.withTrustedHeader(null).withMinSigners(0).withMinExecutors(0)).at().height();
      file = new ProofFile(file.kanjoProof(), file.chain(), file.memberships(), links(height, trust.trustedHeader().height()),
          file.proof());
    }
    return verifier.verify(file, policy);
  }

  /** Fetches the link between a proof's height and the trusted one. The verifier checks it. */
  private List<HistoryLink> links(long height, long trusted) {
    if (height == trusted) {
      return List.of();
    }
    String path = Transport.query("/v1/proofs/extends", "from", Math.min(height, trusted), "to", Math.max(height, trusted));
    return ProofVerifier.parse(transport.get(path)).proof() instanceof ExtendsProof it
        ? List.of(new HistoryLink(it.earlier().header(), it.later().at().header(), it.later().path()))
        : List.of();
  }
}
