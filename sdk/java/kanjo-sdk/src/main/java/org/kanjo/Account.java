package org.kanjo;

import java.nio.charset.StandardCharsets;
import java.security.SecureRandom;
import java.time.LocalDate;
import java.util.List;
import java.util.Optional;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.regex.Pattern;
import org.kanjo.api.AccrualPage;
import org.kanjo.api.PublishedName;
import org.kanjo.types.*;
import tools.jackson.databind.node.JsonNodeFactory;

/**
 * A user of the ledger, with enough of its keys to sign for it. Immutable and thread-safe. Get one
 * from {@link Kanjo#account}.
 */
public final class Account {
  private static final String PAYEE_NAME = "payee_name";
  /** The names that a node accepts. Committing to another would withdraw the present name. */
  private static final Pattern VALID_NAME =
      Pattern.compile("(?U)(?=.*[\\p{IsAlphabetic}\\p{N}])(?!\\s)[^\\p{Cc}\\p{Cs}\\xad\\u034f\\u061c\\u115f\\u1160\\u180e\\u200b\\u200e\\u200f"
          + "\\u2028-\\u202e\\u2060-\\u206f\\u2800\\u3164\\ufeff\\uffa0\\x{e0000}-\\x{e007f}]{1,140}(?<!\\s)");

  private final Kanjo kanjo;
  private final UserId user;
  private final WalletId wallet;
  private final Access access;
  private final int keyCount;
  /** As many signers as the threshold, by the position of their keys. */
  private final SortedMap<Integer, Signer> signers = new TreeMap<>();

  Account(Kanjo kanjo, UserId user, Access access, List<? extends Signer> available) {
    this.kanjo = kanjo;
    this.user = user;
    this.access = access;
    wallet = Ids.wallet(kanjo.chain(), user, 0);
    var shared = access instanceof Access.Shared it ? it : new Access.Shared(1, List.of(((Access.Single) access).value()));
    keyCount = shared.keys().size();
    for (Signer signer : available) {
      int position = shared.keys().indexOf(signer.publicKey());
      InvalidArgumentException.check(position >= 0, signer.publicKey() + " is not a key of the user");
      if (signers.size() < shared.threshold()) {
        signers.put(position, signer);
      }
    }
    InvalidArgumentException.check(signers.size() == shared.threshold(), "the user needs " + shared.threshold() + " distinct signers");
  }

  /** Returns the user's id. */
  public UserId user() {
    return user;
  }

  /** Returns the id of the user's wallet number 0, from which it pays unless told otherwise. */
  public WalletId wallet() {
    return wallet;
  }

  /**
   * Starts a transaction without an idempotency key: building the same one twice executes it twice.
   */
  public TransactionBuilder transaction() {
    return transaction(null);
  }

  /**
   * Starts a transaction that the ledger executes at most once within its idempotency window. A
   * repeat gets the first outcome, even a failure; other operations under the same key are refused.
   *
   * @param idempotencyKey 1 to 128 visible ASCII characters, such as an order number; null for none
   */
  public TransactionBuilder transaction(String idempotencyKey) {
    return new TransactionBuilder(kanjo, this, idempotencyKey);
  }

  /**
   * Registers a user with one key and a wallet, labels both, and returns the new account. Store the
   * key first: a repeat under the same idempotency key must use it again.
   */
  public Account createUser(String idempotencyKey, Signer signer, Label label) {
    transaction(idempotencyKey).createUser(new Access.Single(signer.publicKey())).label(label).submit();
    return kanjo.account(signer);
  }

  /**
   * Pays what is due of a page of accruals in one transaction; empty if nothing is. See
   * {@link TransactionBuilder#payInterest}.
   *
   * @param page a page of {@link Kanjo#accruals}
   * @param counterparty the wallet that pays the interest, or on the debit side receives it
   * @param valueDate the value date; null for today
   */
  public Optional<TransactionReceipt> payInterest(AccrualPage page, WalletId counterparty, LocalDate valueDate) {
    if (Books.dueAccruals(page).isEmpty()) {
      return Optional.empty();
    }
    TransactionBuilder transaction = valueDate == null ? transaction() : transaction().valueDate(valueDate);
    return Optional.of(transaction.from(counterparty).payInterest(page).submit());
  }

  /**
   * Registers the name that payers see for a user of whom this account is the sponsor. It commits
   * to the name on the ledger, and then gives it to the nodes. Repeat the call if it fails, and
   * after a restore.
   */
  public PublishedName attestPayeeName(UserId customer, String name) {
    InvalidArgumentException.check(VALID_NAME.matcher(name).matches(),
        "a name has 1 to 140 visible characters, with a letter or digit and no space at either end");
    InvalidArgumentException.check(mayAttest(customer), "only its sponsor attests a user's name, and only an operator its own");
    byte[] random = new byte[32];
    new SecureRandom().nextBytes(random);
    var salt = new Hash(random);
    Hash commitment = Ids.attribute(salt, PAYEE_NAME, name.getBytes(StandardCharsets.UTF_8));
    transaction().add(new Operation.SetAttribute(customer, PAYEE_NAME, commitment)).submit();
    var opening = JsonNodeFactory.instance.objectNode().put("user", customer.toString()).put("name", name).put("salt", salt.toString());
    return kanjo.transport().ask("/v1/payee-names", opening, PublishedName.CODEC);
  }

  /** The ledger lets a user overwrite its sponsor's commitment, which would withdraw the name. */
  private boolean mayAttest(UserId customer) {
    if (customer.equals(user)) {
      return kanjo.isOperator(user);
    }
    try {
      return kanjo.user(customer).current().record() instanceof UserRecord it && it.sponsor().equals(user);
    } catch (ApiException error) {
      // If the API key cannot read the user, the ledger still refuses all but its sponsor.
      if (error.status() == 403 || error.status() == 404) {
        return true;
      }
      throw error;
    }
  }

  Hash chain() {
    return kanjo.chain();
  }

  /** Returns the account of a user of another ledger who has the same keys. */
  Account on(Kanjo ledger, UserId id) {
    return new Account(ledger, id, access, List.copyOf(signers.values()));
  }

  /** Appends this user's signatures, and returns the position of the next user's first key. */
  int sign(Hash id, int firstPosition, List<KeySignature> signatures) {
    signers.forEach((position, signer) ->
        signatures.add(new KeySignature(firstPosition + position, null, new Bytes(signer.sign(id.toArray())))));
    return firstPosition + keyCount;
  }

  @Override
  public String toString() {
    return "Account[" + user + "]";
  }
}
