package org.kanjo;

import java.util.List;
import java.util.Objects;
import java.util.stream.IntStream;
import org.kanjo.api.SubmitOutcome;
import org.kanjo.types.*;

/**
 * The place of a final transaction in the ledger.
 *
 * @param id the id of the transaction; after a repeat under an idempotency key, that of the first
 *     one
 * @param height the height of its block
 * @param position its position in the block
 * @param replayed whether an earlier call had already recorded it, so that this one changed nothing
 * @param created the ids of the users, wallets, holds, payment requests and other items that it
 *     created, in order. Empty in the result of a look-up.
 * @param calls its deployments and calls. Empty in the result of a look-up, and if they could not
 *     be read afterwards.
 * @param transfers what it sent over bridges. Empty like {@code calls}.
 */
public record TransactionReceipt(Hash id, long height, long position, boolean replayed, List<Id> created, List<EvmCall> calls,
    List<BridgeTransferRecord> transfers) {
  /** Returns the id of the first hold that the transaction created. */
  public PendingId holdId() {
    return created(PendingId.class).get(0);
  }

  /** Returns the id of the first payment request that the transaction created. */
  public PaymentRequestId requestId() {
    return created(PaymentRequestId.class).get(0);
  }

  /** Returns the id of the first schedule that the transaction created. */
  public ScheduleId scheduleId() {
    return created(ScheduleId.class).get(0);
  }

  /** Returns the created ids of one kind, such as {@code BundleId.class}. */
  public <T extends Id> List<T> created(Class<T> kind) {
    return created.stream().filter(kind::isInstance).map(kind::cast).toList();
  }

  /**
   * Returns the receipt of a successful transaction, and throws {@link FailedException} for
   * another. {@code body} may be null.
   */
  static TransactionReceipt of(SubmitOutcome.Recorded outcome, boolean replayed, TransactionBody body) {
    boolean isOk = outcome.result() == ResultCode.OK;
    int operations = isOk && body != null ? body.operations().size() : 0;
    List<Id> created = IntStream.range(0, operations).mapToObj(index -> item(body, outcome.id(), index)).filter(Objects::nonNull).toList();
    var receipt = new TransactionReceipt(outcome.id(), outcome.height(), outcome.position(), replayed, created, List.of(), List.of());
    if (!isOk) {
      throw new FailedException(outcome.result().toString(), receipt,
          Objects.requireNonNullElse(outcome.failedOperation(), -1L).intValue());
    }
    return receipt;
  }

  private static Id item(TransactionBody body, Hash id, int index) {
    Operation operation = body.operations().get(index);
    if (operation instanceof Operation.CreateUser it) {
      return Ids.user(body.chain(), it.access(), it.number());
    } else if (operation instanceof Operation.CreateWallet it) {
      return Ids.wallet(body.chain(), it.owner(), it.number());
    } else if (operation instanceof Operation.Reserve) {
      return new PendingId(Ids.item(PendingId.PREFIX, id, index, 0));
    } else if (operation instanceof Operation.RequestPayment) {
      return new PaymentRequestId(Ids.item(PaymentRequestId.PREFIX, id, index, 0));
    } else if (operation instanceof Operation.ProposeBundle) {
      return new BundleId(Ids.item(BundleId.PREFIX, id, index, 0));
    } else if (operation instanceof Operation.Schedule) {
      return new ScheduleId(Ids.item(ScheduleId.PREFIX, id, index, 0));
    } else if (operation instanceof Operation.Zone it && it.operation() instanceof ZoneOperation.Order) {
      return new OrderId(Ids.item(OrderId.PREFIX, id, index, 0));
    }
    return operation instanceof Operation.Action ? new ActionId(Ids.item(ActionId.PREFIX, id, index, 0)) : null;
  }
}
