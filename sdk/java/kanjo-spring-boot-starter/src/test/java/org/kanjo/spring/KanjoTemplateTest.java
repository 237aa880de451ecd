package org.kanjo.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.io.IOException;
import java.math.BigInteger;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.List;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.kanjo.Account;
import org.kanjo.DateRange;
import org.kanjo.FailedException;
import org.kanjo.InvalidArgumentException;
import org.kanjo.Kanjo;
import org.kanjo.KanjoBuilder;
import org.kanjo.Key;
import org.kanjo.Label;
import org.kanjo.Part;
import org.kanjo.PaymentFilter;
import org.kanjo.RevertedException;
import org.kanjo.Token;
import org.kanjo.api.UserSummary;
import org.kanjo.proof.VerifiedHeader;
import org.kanjo.test.DevNode;
import org.kanjo.test.KanjoTest;
import org.kanjo.types.*;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;

/** What the conformance scenario leaves out, against a real node. */
@Tag("node")
@KanjoTest
@SpringBootTest(classes = KanjoAutoConfiguration.class, properties = {"kanjo.api-key=of-production", "kanjo.api-key-file=/of/production"})
class KanjoTemplateTest {
  @Autowired KanjoTemplate template;
  @Autowired Kanjo kanjo;
  @Autowired DevNode node;

  @Test
  void sharedKeysAndASecondPartySignOneLabelledTransaction() {
    List<Key> keys = Stream.generate(Key::generate).limit(3).toList();
    var access = new Access.Shared(2, keys.stream().map(Key::publicKey).sorted().toList());
    UserId user = template.execute(null, transaction -> transaction.createUser(access)).created(UserId.class).get(0);
    Account company = kanjo.account(user, access, keys);
    Account supplier = template.createUser(null, Key.generate(), Label.NONE);
    template.issue(null, supplier.wallet(), template.money("50", "JPY"));
    company.transaction().signedBy(supplier).from(supplier.wallet())
        .pay(company.wallet(), template.money("20", "JPY")).label(Label.of("rebate 1/2 & more")).submit();
    assertThat(kanjo.findPayment(user, "rebate 1/2 & more").orElseThrow().amountMinor()).isEqualTo(20);
    assertThatThrownBy(() -> kanjo.account(user, access, keys.subList(0, 1))).isInstanceOf(InvalidArgumentException.class);
  }

  @Test
  void aContractIsDeployedCalledAndProven() {
    Account payer = template.createUser(null, Key.generate(), Label.NONE);
    template.issue(null, payer.wallet(), template.money("9", "JPY"));
    Token yen = kanjo.token("JPY");
    Address facade = Address.ofToken(yen.id());
    // It stores its input in slot 0.
    Address contract = payer.transaction().deployContract(Bytes.parse("645f355f55005f526005601bf3")).submit().calls().get(0).created();
    var receipt = payer.transaction().callContract(contract, Bytes.parse("%064x".formatted(42)))
        .callContract(facade, transfer(contract, 5)).submitAsync().join();
    assertThat(receipt.calls().get(1).from().wallet(kanjo.chain())).isEqualTo(payer.wallet());
    assertThat(kanjo.balance(contract.wallet(kanjo.chain()), yen).balance().units()).isEqualTo(5);
    assertThat(kanjo.prove().storage(contract, BigInteger.ZERO).value()).isEqualTo(42);
    assertThat(kanjo.prove().storage(contract, BigInteger.TWO.pow(255)).value()).isZero();
    assertThat(kanjo.readContract(facade, transfer(contract, 1), contract)).isEqualTo(receipt.calls().get(1).output());

    Bytes toNobody = transfer(Address.ofWallet(kanjo.account(Key.generate()).wallet()), 1);
    assertThatThrownBy(payer.transaction().callContract(facade, toNobody).submitAsync()::join).cause()
        .isInstanceOfSatisfying(FailedException.class, it -> assertThat(it.revert().get().reason()).contains("unknown_target_wallet"));
    assertThatThrownBy(() -> kanjo.readContract(facade, toNobody, contract))
        .isInstanceOfSatisfying(RevertedException.class, it -> assertThat(it.revert().reason()).contains("unknown_target_wallet"));

    // Later receipts retire it.
    Stream.generate(payer.transaction().callContract(contract, Bytes.parse(""))::submitAsync).limit(100).toList().forEach(it -> it.join());
    assertThat(kanjo.prove().evmReceipt(receipt.id()).value().calls()).isEqualTo(receipt.calls());
  }

  private static Bytes transfer(Address to, int units) {
    return Bytes.parse("a9059cbb%064x%064x".formatted(new BigInteger(1, to.toArray()), units));
  }

  @Test
  void aTransferOverABridgeIsProvenToBeInFlight() {
    Address to = Address.parse("0x" + "AB".repeat(20));
    BridgeId bridge = Ids.bridge(kanjo.chain(), "test");
    var money = template.money("7", "VSM");
    template.account().transaction()
        .add(new Operation.Bridge(new BridgeOperation.Register("test", 1, to, new BridgeSigners(List.of(to), 1))))
        .add(new Operation.Bridge(new BridgeOperation.Allow(bridge, money.token().id(), new BridgeLimits(money.units(), BigInteger.ONE))))
        .submit();
    var sent = template.account().transaction().bridgeSend(bridge, to, money, Duration.ofHours(1)).submit().transfers().get(0);
    assertThat(kanjo.prove().bridgeTransfer(bridge, BridgeDirection.OUTBOUND, sent.sequence()).value()).isEqualTo(sent);
    assertThat(sent.result()).isNull();
  }

  @Test
  void aCaptureInAnotherTokenIsNotSigned() {
    Account shop = template.createUser(null, Key.generate(), Label.NONE);
    PendingId hold = template.hold("a/b?c#d%..", shop.wallet(), template.money("5", "VSM"), Instant.now().plusSeconds(600));
    assertThat(kanjo.outcomeOfKey(template.account().user(), "a/b?c#d%..")).isPresent();
    assertThatThrownBy(() -> template.as(shop).capture(null, hold, template.money("5", "JPY")))
        .isInstanceOf(InvalidArgumentException.class);
    assertThatThrownBy(() -> shop.transaction().decreaseHold(hold, template.money("5", "JPY")))
        .isInstanceOf(InvalidArgumentException.class);
    template.as(shop).release(null, hold);
    assertThat(kanjo.prove().hold(hold).value().status()).isEqualTo(new PendingStatus.Voided());
  }

  @Test
  void aListedPartOfASplitIsRefundedFromItsPresentState() {
    Account seller = template.createUser(null, Key.generate(), Label.NONE);
    Account buyer = template.createUser(null, Key.generate(), Label.NONE);
    var price = template.money("100", "JPY");
    template.issue(null, buyer.wallet(), price);
    var parts = List.of(Part.share(template.account().wallet(), 1, 3), Part.remainder(seller.wallet()));
    assertThat(template.as(buyer).dryRun(it -> it.split(price, parts, "")).movements()).hasSize(2);
    template.as(buyer).split(null, price, parts, "");

    var listed = kanjo.payments(PaymentFilter.ALL.withWallet(seller.wallet())).findFirst().orElseThrow();
    seller.transaction().refund(listed, template.money("2", "JPY")).submit();
    template.as(seller).refund(null, listed.id(), template.money("5", "JPY"));
    seller.transaction().refund(listed).submit();
    assertThat(template.balance(buyer.wallet(), "JPY").balance()).hasToString("67 JPY");

    var inAnotherToken = List.of(Part.amount(seller.wallet(), template.money("1", "VSM")), parts.get(1));
    assertThatThrownBy(() -> template.split(null, price, inAnotherToken, "")).isInstanceOf(InvalidArgumentException.class);
  }

  @Test
  void aRequestIsPaidOnce() {
    Account shop = template.createUser(null, Key.generate(), Label.NONE);
    var price = template.money("3", "VSM");
    var request = template.as(shop).requestPayment(null, price, Instant.now().plusSeconds(600), "invoice 1");
    template.payRequest(null, request, shop.wallet(), price);
    assertThatThrownBy(() -> template.payRequest(null, request, shop.wallet(), price))
        .isInstanceOfSatisfying(FailedException.class, it -> assertThat(it.code()).isEqualTo("payment_request_paid"));
  }

  @Test
  void proofsAreLinkedToTheTrustedHeader() throws IOException {
    WalletId wallet = template.account().wallet();
    Hash earlier = template.issue(null, wallet, template.money("1", "JPY")).id();
    template.issue(null, wallet, template.money("1", "JPY"));
    VerifiedHeader pin = kanjo.prove().wallet(wallet).at();
    template.issue(null, wallet, template.money("1", "JPY"));
    KanjoBuilder settings = Kanjo.builder().nodes(node.url()).genesis(node.genesis());
    try (Kanjo pinned = settings.trust(TrustPolicy.DEFAULT.withTrustedHeader(new TrustedHeader(pin.header(), pin.height()))).connect();
        Kanjo forked = settings.trust(TrustPolicy.DEFAULT.withTrustedHeader(new TrustedHeader(Hash.ZERO, pin.height()))).connect()) {
      assertThat(pinned.prove().transaction(earlier).trust().trustedHeight()).isEqualTo(pin.height());
      assertThat(pinned.prove().wallet(wallet).at().height()).isGreaterThan(pin.height());
      assertThatThrownBy(() -> forked.prove().wallet(wallet)).hasMessageContaining("other_history");
    }
  }

  @Test
  void aStatementIsTheSameInPagesOfOneEntry() {
    WalletId wallet = template.createUser(null, Key.generate(), Label.NONE).wallet();
    Stream.of("plain", "a, \"quoted\" one", "closing").forEach(text -> template.pay(null, wallet, template.money("1.5", "VSM"), text));
    var dates = new DateRange(LocalDate.of(2020, 1, 1), LocalDate.of(2200, 1, 1), ZoneId.of("Asia/Tokyo"));
    Token token = kanjo.token("VSM");
    try (Kanjo paged = Kanjo.builder().nodes(node.url()).pageSize(1).connect()) {
      assertThat(paged.statementPages(wallet, token, dates)).hasSizeGreaterThanOrEqualTo(3);
      assertThat(paged.statementCsv(wallet, token, dates)).hasLineCount(6).isEqualTo(kanjo.statementCsv(wallet, token, dates));
    }
  }

  @Test
  void aProvenStatementOfSeveralPagesHasEveryEntry() {
    WalletId wallet = template.createUser(null, Key.generate(), Label.NONE).wallet();
    Token yen = kanjo.token("JPY");
    for (int batch = 0; batch < 4; batch++) {
      template.execute(null, transaction -> IntStream.range(0, 600).forEach(index -> transaction.issue(wallet, yen.amount("1"))));
    }
    var dates = new DateRange(LocalDate.of(2020, 1, 1), LocalDate.of(2200, 1, 1), ZoneOffset.UTC);
    assertThat(kanjo.prove().statement(wallet, yen, dates).value().entries().stream().map(entry -> entry.after().balanceMinor().intValue()))
        .isEqualTo(IntStream.rangeClosed(1, 2_400).boxed().toList());
  }

  @Test
  void reportsAgreeWithThePayments() {
    Account customer = template.createUser(null, Key.generate(), Label.of("C-7", "pensioner"));
    Token yen = kanjo.token("JPY");
    Hash topUp = template.issue(null, customer.wallet(), yen.amount("4321")).id();
    LocalDate today = LocalDate.now(ZoneOffset.UTC);
    assertThat(kanjo.statementCsv(customer.wallet(), yen, new DateRange(today.minusDays(1), today.plusDays(1), ZoneOffset.UTC)))
        .contains("4321");
    assertThat(kanjo.trialBalance(yen).lines()).anyMatch(line -> "pensioner".equals(line.category()) && line.creditMinor().intValue() == 4321);
    assertThat(kanjo.transaction(topUp).entries()).hasSize(2);
    assertThat(kanjo.outcome(topUp)).isPresent();
    assertThat(kanjo.outcome(Hash.ZERO)).isEmpty();
    assertThat(kanjo.users(null, "pensioner").map(UserSummary::id)).containsExactly(customer.user());
    assertThat(kanjo.user(customer.user()).label().externalId()).isEqualTo("C-7");
  }
}
