package org.kanjo;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.standardwebhooks.Webhook;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.time.LocalDate;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.kanjo.codec.CodecException;
import org.kanjo.codec.Codecs;
import org.kanjo.types.Address;
import org.kanjo.types.Bytes;
import org.kanjo.types.Operation;
import org.kanjo.types.Quorum;
import org.kanjo.types.UserId;
import org.kanjo.types.Value;
import org.kanjo.types.WalletId;

/** What the SDK refuses before it signs or sends anything. */
class ArgumentsTest {
  private static final Token GBP = new Token(1, "GBP", 2);

  @ParameterizedTest
  @CsvSource({"12.50, 1250", "12.5000, 1250", "1E+3, 100000", "0.00000, 0"})
  void decimalsConvertExactly(BigDecimal amount, BigInteger units) {
    assertEquals(units, GBP.amount(amount).units());
  }

  @ParameterizedTest
  @ValueSource(strings = {"12.505", "-1", "1E+999999999", "1E-999999999", "3402823669209384634633746074317682114.56"})
  void anAmountIsNeverRoundedOrWrapped(String amount) {
    assertThrows(InvalidArgumentException.class, () -> GBP.amount(new BigDecimal(amount)));
    assertThrows(InvalidArgumentException.class, () -> GBP.amount(amount));
  }

  @Test
  void aValueThatDoesNotFitItsFieldIsNotEncoded() {
    var wallet = new WalletId(new byte[16]);
    for (Operation operation : List.of(
        new Operation.Issue(1L << 32, wallet, BigInteger.ONE),
        new Operation.Issue(1, wallet, BigInteger.ONE.negate()),
        new Operation.Transfer(1, wallet, wallet, BigInteger.ONE, "half a pair: \ud83d"))) {
      assertThrows(CodecException.class, () -> Operation.CODEC.encode(operation));
    }
  }

  @Test
  void onlyCanonicalBytesDecode() {
    assertThrows(CodecException.class, () -> Codecs.map(Codecs.U8).decode(Bytes.parse("02000000010000006200010000006100").toArray()));
    assertThrows(CodecException.class, () -> Codecs.list(Codecs.U8).decode(Bytes.parse("ffffffff").toArray()));
    assertThrows(CodecException.class, () -> Value.CODEC.decode(Bytes.parse("0d010000000d0100000000").toArray()));
    assertThrows(CodecException.class, () -> Quorum.CODEC.parse("{\"signers\": 1, \"executors\": 1, \"signer\": 2}"));
    assertThrows(CodecException.class, () -> Quorum.CODEC.parse("{\"signers\": 1.5, \"executors\": 1}"));
  }

  @Test
  void onlyDaysThatExistAreDates() {
    assertEquals(LocalDate.of(2024, 2, 29), Codecs.DATE.decode(Codecs.U32.encode(20240229L)));
    for (String text : List.of("2023-02-29", "1899-12-31", "9999-01-01", "20240229", "2024-02-29T10:00")) {
      assertThrows(CodecException.class, () -> Codecs.DATE.parse('"' + text + '"'), text);
    }
    for (long number : new long[] {0, 20230229, 20241301, 2024021, 202402011, 0xffff_ffffL}) {
      assertThrows(CodecException.class, () -> Codecs.DATE.decode(Codecs.U32.encode(number)));
    }
    assertThrows(CodecException.class, () -> Codecs.DATE.encode(LocalDate.MAX));
  }

  @Test
  void anIdOfAnotherKindOrWithATypoIsRefused() {
    String wallet = "kjw1lml0alh7lml0alh7lml0alh7lceewzk9";
    assertEquals(wallet, WalletId.parse(wallet.toUpperCase(Locale.ROOT)).toString());
    assertThrows(CodecException.class, () -> UserId.parse(wallet));
    assertThrows(CodecException.class, () -> WalletId.parse(wallet.replace("k9", "k8")));
    assertThrows(CodecException.class, () -> WalletId.parse(wallet.replace("k9", "K9")));
  }

  @ParameterizedTest
  @ValueSource(strings = {"http://10.0.0.1", "http://localhost.example", "http://127.0.0.1.example", "https://user@node", "https://node/v1",
      "node:1"})
  void anApiKeyGoesOnlyToAPlainAddressOverTlsOrLoopback(String url) {
    assertThrows(InvalidArgumentException.class, () -> Kanjo.builder().nodes(url).apiKey("secret").connect());
  }

  @Test
  void aWebhookNeedsOneOfTheSecretsAndARecentTime() throws Exception {
    String secret = "whsec_" + Base64.getEncoder().encodeToString(Key.generate().seed());
    String other = "whsec_" + Base64.getEncoder().encodeToString(Key.generate().seed());
    String body = "{\"type\": \"transaction.succeeded\", \"timestamp\": \"\", \"data\": " + FaultyNode.event("1-0-0") + "}";
    byte[] bytes = body.getBytes(StandardCharsets.UTF_8);
    var current = headers(secret, body, Instant.now());
    var stale = headers(secret, body, Instant.now().minusSeconds(3_600));
    assertEquals("1-0-0", new WebhookVerifier(other + "\n" + secret + "\n").verify(current::get, bytes).id());
    assertThrows(WebhookException.class, () -> new WebhookVerifier(other).verify(current::get, bytes));
    assertThrows(WebhookException.class, () -> new WebhookVerifier(secret).verify(stale::get, bytes));
    assertThrows(WebhookException.class, () -> new WebhookVerifier(secret).verify(name -> null, bytes));
    assertThrows(WebhookException.class, () -> new WebhookVerifier(secret).verify(current::get, Arrays.copyOf(bytes, bytes.length + 1)));
    assertThrows(InvalidArgumentException.class, () -> new WebhookVerifier("whsec_"));
  }

  private static Map<String, String> headers(String secret, String body, Instant sent) throws Exception {
    String signature = new Webhook(secret).sign("1-0-0", sent.getEpochSecond(), body);
    return Map.of("webhook-id", "1-0-0", "webhook-timestamp", Long.toString(sent.getEpochSecond()), "webhook-signature", signature);
  }

  @Test
  void anAddressInMixedCaseMustHaveItsChecksum() {
    String digits = "5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    for (String unchecked : List.of(digits.toLowerCase(Locale.ROOT), digits.toUpperCase(Locale.ROOT))) {
      assertEquals(Address.parse("0x" + digits), Address.parse("0x" + unchecked));
    }
    for (String wrong : List.of(digits.replace("aA", "aa"), digits.replace("60", "06"))) {
      assertThrows(CodecException.class, () -> Address.parse("0x" + wrong));
    }
  }
}
