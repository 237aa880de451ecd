package org.kanjo.proof;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.kanjo.codec.Codec;
import org.kanjo.codec.CodecException;
import org.kanjo.codec.Codecs;
import org.kanjo.types.*;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.PropertyNamingStrategies;
import tools.jackson.databind.json.JsonMapper;

/** The test vectors of the specification. Stored blocks are left out: a client never sees one. */
class VectorsTest {
  private static final JsonMapper SNAKE_CASE = JsonMapper.builder().propertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE).build();

  @TestFactory
  Stream<DynamicTest> everyValueHasTheSpecifiedBytesJsonAndDigests() throws IOException {
    return each(read("encoding"), vector -> checkEncoding(codec(vector.get("type").asString()), vector));
  }

  @TestFactory
  Stream<DynamicTest> everyAssertionGetsTheSpecifiedVerdict() throws IOException {
    return each(read("passkeys"), vector -> {
      String verdict = "accepted";
      try {
        Assertions.verify(PublicKey.CODEC.fromJson(vector.get("key")), Hash.CODEC.fromJson(vector.get("challenge")),
            KeySignature.CODEC.fromJson(vector.get("signature")));
      } catch (ProofException refused) {
        verdict = refused.code();
      }
      assertEquals(vector.get("verdict").asString(), verdict);
    });
  }

  @TestFactory
  Stream<DynamicTest> everyProofGetsTheSpecifiedVerdict() throws IOException {
    JsonNode all = read("proofs");
    return each(all.get("vectors"), vector -> {
      Genesis genesis = Genesis.CODEC.fromJson(all.get("geneses").get(vector.get("genesis").asString()));
      TrustPolicy policy = TrustPolicy.CODEC.fromJson(vector.get("policy"));
      Supplier<Proven<Proof>> verify = () -> new ProofVerifier(genesis).verify(SNAKE_CASE.writeValueAsBytes(vector.get("file")), policy);
      String verdict = vector.get("verdict").asString();
      if (!verdict.equals("accepted")) {
        assertEquals(verdict, assertThrows(ProofException.class, verify::get).code());
        return;
      }
      Proven<Proof> proven = verify.get();
      assertEquals(vector.at("/statement/at"), Codecs.JSON.parse(SNAKE_CASE.writeValueAsString(proven.at())));
      assertEquals(vector.at("/statement/trust"), Codecs.JSON.parse(SNAKE_CASE.writeValueAsString(proven.trust())));
      if (proven.value() instanceof StatementProof) {
        checkStatement(vector.get("fact"), ProvenStatement.of(proven).value());
      }
    });
  }

  @TestFactory
  Stream<DynamicTest> signaturesFollowZip215ExceptThatKeysOfSmallOrderAreRejected() throws IOException {
    return each(read("zip215"), vector -> {
      var key = new PublicKey(PublicKey.Kind.ED25519, Bytes.parse(vector.get("key").asString()));
      boolean isAccepted = key.verify(Hash.CODEC.fromJson(vector.get("digest")), Codecs.BYTES.fromJson(vector.get("signature")));
      boolean hasWeakKey = vector.get("name").asString().matches("small.order.*");
      assertEquals(vector.get("accept").asBoolean() && !hasWeakKey, isAccepted);
    });
  }

  @Test
  void everySignatureOfTheVectorsVerifiesUnderExactlyOneOfTheirKeys() throws IOException {
    JsonNode vectors = read("encoding");
    var keys = Pattern.compile("(ed25519|p256|secp256k1):\\p{XDigit}+").matcher(vectors.toString()).results()
        .map(match -> PublicKey.parse(match.group())).collect(Collectors.toSet());
    Set<PublicKey.Kind> kinds = new HashSet<>();
    vectors.valueStream().filter(vector -> vector.get("type").asString().equals("SignedTransaction")).forEach(vector -> {
      SignedTransaction signed = SignedTransaction.CODEC.fromJson(vector.get("json"));
      for (KeySignature signature : signed.signatures()) {
        List<PublicKey> signers = keys.stream().filter(key -> key.verify(Ids.transaction(signed.body()), signature.signature())).toList();
        assertEquals(1, signers.size(), vector.get("name").asString());
        kinds.add(signers.get(0).kind());
      }
    });
    assertTrue(kinds.containsAll(Set.of(PublicKey.Kind.ED25519, PublicKey.Kind.SECP256K1)));
  }

  private static void checkStatement(JsonNode fact, ProvenStatement statement) {
    Function<JsonNode, Object> balances = json -> SNAKE_CASE.treeToValue(json, ProvenStatement.Balances.class);
    assertEquals(balances.apply(fact.get("opening")), statement.opening());
    assertEquals(balances.apply(fact.get("closing")), statement.closing());
    assertEquals(fact.get("lines").valueStream().map(line -> balances.apply(line.get("after"))).toList(),
        statement.entries().stream().map(ProvenStatement.Entry::after).toList());
    assertEquals(fact.get("next").toString(), String.valueOf(statement.next()));
    assertEquals(fact.get("is_final").asBoolean(), statement.isFinal());
  }

  private static <T> void checkEncoding(Codec<T> codec, JsonNode vector) {
    T value = codec.fromJson(vector.get("json"));
    if (codec != Codecs.JSON) {
      byte[] bytes = Bytes.parse(vector.get("bytes").asString()).toArray();
      assertEquals(new Bytes(bytes), new Bytes(codec.encode(value)));
      assertEquals(value, codec.decode(bytes));
      assertEquals(vector.get("json"), Codecs.JSON.parse(codec.toJson(value).toString()));
      assertThrows(CodecException.class, () -> codec.decode(Arrays.copyOf(bytes, bytes.length + 1)));
      assertThrows(CodecException.class, () -> codec.decode(Arrays.copyOf(bytes, bytes.length - 1)));
    }
    JsonNode expected = vector.path("derived");
    derive(value, expected).forEach((name, found) -> assertEquals(expected.get(name).asString(), found.toString(), name));
  }

  /**
   * Computes the derived values that a client needs; the others concern only nodes and netting
   * terminals.
   */
  private static Map<String, Object> derive(Object value, JsonNode given) {
    if (value instanceof Access access) {
      Hash chain = Hash.CODEC.fromJson(given.get("chain"));
      UserId user = Ids.user(chain, access, 0);
      return Map.of("user_0", user, "user_1", Ids.user(chain, access, 1), "wallet_7_of_user_0", Ids.wallet(chain, user, 7));
    } else if (value instanceof PendingId && given.has("transaction")) {
      return Map.of("text", new PendingId(Ids.item(PendingId.PREFIX, Hash.CODEC.fromJson(given.get("transaction")), 2, 1)));
    } else if (value instanceof Genesis genesis) {
      return Map.of("chain_id", Ids.chain(genesis));
    } else if (value instanceof SignedTransaction signed) {
      return Map.of("id", Ids.transaction(signed.body()), "witness", Ids.witness(signed));
    } else if (value instanceof TransactionRecord record) {
      return Map.of("hash", Ids.record(record));
    } else if (value instanceof LedgerRecord record) {
      RowId row = RowId.of(record);
      return Map.of("hash", Ids.record(record), "table", row.table().number(), "row_key", row.key(), "partition", row.partition());
    } else if (value instanceof Value column && given.has("ordered")) {
      byte[] ordered = PrimaryKeys.ordered(List.of(column));
      return Map.of("ordered", new Bytes(ordered), "row_key_in_table_3", PrimaryKeys.rowKey(3, ordered));
    } else if (value instanceof JsonNode attribute && given.has("commitment")) {
      byte[] secret = attribute.get(2).asString().getBytes(StandardCharsets.UTF_8);
      return Map.of("commitment", Ids.attribute(Hash.CODEC.fromJson(attribute.get(0)), attribute.get(1).asString(), secret));
    } else if (value instanceof Header header) {
      return Map.of("hash", Ids.header(header));
    }
    return value instanceof Receipt receipt ? Map.of("hash", Ids.receipt(receipt)) : Map.of();
  }

  private static Codec<?> codec(String type) {
    try {
      return switch (type) {
        case "Amount" -> Codecs.AMOUNT;
        case "Signers", "Attribute" -> Codecs.JSON;
        case "Record" -> LedgerRecord.CODEC;
        case "Evidence" -> ReversalEvidence.CODEC;
        default -> (Codec<?>) Class.forName("org.kanjo.types." + type).getField("CODEC").get(null);
      };
    } catch (ReflectiveOperationException error) {
      throw new AssertionError("no codec for " + type, error);
    }
  }

  private static JsonNode read(String name) throws IOException {
    return Codecs.JSON.parse(Files.readAllBytes(Path.of("../../../spec/vectors", name + ".json")));
  }

  private static Stream<DynamicTest> each(JsonNode vectors, Consumer<JsonNode> test) {
    assertFalse(vectors.isEmpty());
    return vectors.valueStream().map(vector -> {
      String name = vector.path("type").asString("") + " " + vector.get("name").asString();
      return dynamicTest(name, () -> assertDoesNotThrow(() -> test.accept(vector), name));
    });
  }
}
