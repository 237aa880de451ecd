package org.kanjo;

import java.time.Instant;
import java.util.Optional;
import org.kanjo.api.PaymentStatus;
import org.kanjo.types.UserId;
import org.kanjo.types.WalletId;

/**
 * Selects payments or holds. Start with {@link #ALL}; a null component selects all. Without the
 * scope {@code read-all}, a wallet or an external id is required.
 *
 * @param wallet the wallet that pays or is paid
 * @param token the token
 * @param status the present status
 * @param since the start of the period in which it was made
 * @param until the first moment after that period
 * @param minAmount the least amount
 * @param maxAmount the greatest amount
 * @param namespace the user who gave the external id
 * @param externalId the external id
 */
public record PaymentFilter(WalletId wallet, Token token, PaymentStatus status, Instant since, Instant until, Money minAmount,
    Money maxAmount, UserId namespace, String externalId) {
  /** No filter. */
  public static final PaymentFilter ALL = new PaymentFilter(null, null, null, null, null, null, null, null, null);

  /** Takes the token from the amounts, and checks that they agree. */
  public PaymentFilter {
    for (Money amount : new Money[] {minAmount, maxAmount}) {
      if (amount != null) {
        InvalidArgumentException.check(token == null || token.id() == amount.token().id(), "an amount is in another token");
        token = amount.token();
      }
    }
  }

  /** Selects those that a wallet pays or is paid. */
  public PaymentFilter withWallet(WalletId wallet) {
    return new PaymentFilter(wallet, token, status, since, until, minAmount, maxAmount, namespace, externalId);
  }

  /** Selects those in a token. */
  public PaymentFilter withToken(Token token) {
    return new PaymentFilter(wallet, token, status, since, until, minAmount, maxAmount, namespace, externalId);
  }

  /** Selects those that have a status now. */
  public PaymentFilter withStatus(PaymentStatus status) {
    return new PaymentFilter(wallet, token, status, since, until, minAmount, maxAmount, namespace, externalId);
  }

  /** Selects those made from {@code since} and before {@code until}. Either may be null. */
  public PaymentFilter withPeriod(Instant since, Instant until) {
    return new PaymentFilter(wallet, token, status, since, until, minAmount, maxAmount, namespace, externalId);
  }

  /** Selects those between two amounts, both included. Either may be null. */
  public PaymentFilter withAmount(Money minAmount, Money maxAmount) {
    return new PaymentFilter(wallet, token, status, since, until, minAmount, maxAmount, namespace, externalId);
  }

  /** Selects those to which the user {@code namespace} gave an external id. */
  public PaymentFilter withExternalId(UserId namespace, String externalId) {
    return new PaymentFilter(wallet, token, status, since, until, minAmount, maxAmount, namespace, externalId);
  }

  /** Returns the path of the first page of a list. */
  String query(String path, Object pageSize) {
    return Transport.query(path, "wallet", wallet, "token", token == null ? null : token.id(), "status", status,
        "from_ms", milliseconds(since), "to_ms", milliseconds(until), "min_amount_minor", units(minAmount), "max_amount_minor", units(maxAmount),
        "namespace", namespace, "external_id", externalId, "limit", pageSize);
  }

  private static Object milliseconds(Instant time) {
    return Optional.ofNullable(time).map(Instant::toEpochMilli).orElse(null);
  }

  private static Object units(Money amount) {
    return Optional.ofNullable(amount).map(Money::units).orElse(null);
  }
}
