package org.kanjo;

import java.util.List;
import java.util.function.Supplier;
import org.kanjo.api.TransactionView;
import org.kanjo.codec.Codecs;
import org.kanjo.types.*;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.node.JsonNodeFactory;

/** Reads the results of contracts and bridges. A failed read never changes a transaction's outcome. */
record ContractReader(Transport transport) {
  /** Runs an {@code eth_call}. */
  Bytes call(Address to, Bytes input, Address sender) {
    var request = JsonNodeFactory.instance.objectNode().put("jsonrpc", "2.0").put("id", 1).put("method", "eth_call");
    request.putArray("params").addObject().put("to", to.toString()).put("input", "0x" + new Bytes(input.toArray()))
        .put("from", sender == null ? null : sender.toString());
    return Transport.decode(transport.read("/v1/eth", request.toString()), Codecs.jsonOnly(Codecs.BYTES::toJson, ContractReader::output));
  }

  /** Returns or throws the outcome of a transaction, with the results that its rows hold. */
  TransactionReceipt withResults(SignedTransaction transaction, Supplier<TransactionReceipt> outcome) {
    try {
      return transaction.body().operations().stream().anyMatch(ContractReader::hasResult) ? withResults(outcome.get()) : outcome.get();
    } catch (FailedException failure) {
      List<EvmCall> calls = failure.code().equals("reverted") ? withResults(failure.receipt()).calls() : List.of();
      throw calls.isEmpty() ? failure : new FailedException(failure, new Revert(calls.get(0).output()));
    }
  }

  private TransactionReceipt withResults(TransactionReceipt receipt) {
    try {
      List<LedgerRecord> rows = transport.get("/v1/transactions/" + receipt.id(), TransactionView.CODEC).rows();
      return new TransactionReceipt(receipt.id(), receipt.height(), receipt.position(), receipt.replayed(), receipt.created(),
          rows.stream().filter(EvmReceiptRecord.class::isInstance).flatMap(row -> ((EvmReceiptRecord) row).calls().stream()).toList(),
          rows.stream().filter(BridgeTransferRecord.class::isInstance).map(BridgeTransferRecord.class::cast).toList());
    } catch (RuntimeException unreadable) {
      return receipt;
    }
  }

  private static boolean hasResult(Operation operation) {
    return operation instanceof Operation.Contract
        || operation instanceof Operation.Bridge it && it.operation() instanceof BridgeOperation.Send;
  }

  private static Bytes output(JsonNode response) {
    JsonNode error = response.get("error");
    if (error == null) {
      return bytes(response.path("result"));
    }
    String message = Codecs.STRING.fromJson(error.path("message"));
    throw error.has("data")
        ? new RevertedException(message, new Revert(bytes(error.get("data"))))
        : new ApiException(200, "call_failed", message, "");
  }

  private static Bytes bytes(JsonNode text) {
    return Bytes.parse(Codecs.STRING.fromJson(text).replaceFirst("^0x", ""));
  }
}
