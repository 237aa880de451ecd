package org.kanjo;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import org.kanjo.api.TransactionView;
import org.kanjo.codec.Codecs;
import org.kanjo.types.*;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.node.JsonNodeFactory;

/** Reads the results of contracts and bridges. A failed read never changes a transaction's outcome. */
record ContractReader(Transport transport) {
  /** The codes of EIP-1474 in which a node wraps an HTTP error, as {@code CODE: DETAIL}. */
  private static final Map<String, Integer> STATUS_OF_RPC_CODE = Map.of("-32002", 503, "-32005", 429);
  private static final Pattern TEMPORARY_PROBLEM = Pattern.compile("(?!dropped:|retired:)([a-z_]+): (.*)", Pattern.DOTALL);

  /** Runs an {@code eth_call}. */
  Bytes call(Address to, Bytes input, Address sender) {
    var request = JsonNodeFactory.instance.objectNode().put("jsonrpc", "2.0").put("id", 1).put("method", "eth_call");
    request.putArray("params").addObject().put("to", to.toString()).put("input", "0x" + new Bytes(input.toArray()))
        .put("from", sender == null ? null : sender.toString());
    byte[] response = transport.read("/v1/eth", request.toString(), ContractReader::unwrapTemporary);
    return Transport.decode(response, Codecs.jsonOnly(Codecs.BYTES::toJson, ContractReader::output));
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

  /** Replaces a temporary JSON-RPC error with the HTTP error that it wraps, so that it is retried. */
  private static Transport.Response unwrapTemporary(Transport.Response response) {
    if (response.status() != 200) {
      return response;
    }
    JsonNode error = Transport.decode(response.body(), Codecs.JSON).path("error");
    Integer status = STATUS_OF_RPC_CODE.get(error.path("code").toString());
    var parts = TEMPORARY_PROBLEM.matcher(error.path("message").asString(""));
    if (status == null || !parts.matches()) {
      return response;
    }
    var problem = JsonNodeFactory.instance.objectNode().put("code", parts.group(1)).put("detail", parts.group(2));
    return new Transport.Response(status, problem.toString().getBytes(StandardCharsets.UTF_8), 0);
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
