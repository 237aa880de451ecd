package org.kanjo.tools;

import java.nio.file.Path;
import java.util.List;
import java.util.Random;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;
import org.kanjo.Account;
import org.kanjo.Kanjo;
import org.kanjo.Key;
import org.kanjo.Money;
import org.kanjo.Token;
import org.kanjo.TransactionBuilder;
import org.kanjo.types.Access;
import org.kanjo.types.WalletId;

/**
 * Measures payments per second through the SDK. Each is one call, signed on the spot, between
 * random users. Arguments: {@code [DEV_DIRECTORY [SECONDS [CONCURRENCY]]]}; the node is
 * {@code KANJO_NODE}.
 */
final class Throughput {
  private static final int USERS = 256;

  public static void main(String[] arguments) throws Exception {
    Path dev = Path.of(arguments.length > 0 ? arguments[0] : "kanjo-dev");
    int seconds = arguments.length > 1 ? Integer.parseInt(arguments[1]) : 10;
    int concurrency = arguments.length > 2 ? Integer.parseInt(arguments[2]) : 256;
    String[] nodes = System.getenv().getOrDefault("KANJO_NODE", Kanjo.DEFAULT_NODE).split(",");
    try (Kanjo kanjo = Kanjo.builder().nodes(nodes).genesis(dev.resolve("genesis.json")).connect()) {
      Token yen = kanjo.token("JPY");
      TransactionBuilder setup = kanjo.account(Key.fromFile(dev.resolve("home/keys/operator.json"))).transaction();
      List<Account> users = Stream.generate(Key::generate).limit(USERS).map(key -> {
        Account user = kanjo.account(key);
        setup.createUser(new Access.Single(key.publicKey())).issue(user.wallet(), yen.amount("1000000000"));
        return user;
      }).toList();
      setup.submit();
      // The first run lets the JIT compiler finish.
      run(users, yen.amount("1"), seconds, concurrency);
      System.out.printf("%d payments/s with %d in flight%n", run(users, yen.amount("1"), seconds, concurrency), concurrency);
    }
  }

  private static long run(List<Account> users, Money amount, int seconds, int concurrency) throws InterruptedException {
    var slots = new Semaphore(concurrency);
    var failure = new AtomicReference<Throwable>();
    var random = new Random();
    long payments = 0;
    long start = System.nanoTime();
    for (; System.nanoTime() - start < TimeUnit.SECONDS.toNanos(seconds); payments++) {
      slots.acquire();
      int payer = random.nextInt(USERS);
      WalletId payee = users.get((payer + 1 + random.nextInt(USERS - 1)) % USERS).wallet();
      users.get(payer).transaction().pay(payee, amount).submitAsync().whenComplete((receipt, error) -> {
        failure.compareAndSet(null, error);
        slots.release();
      });
    }
    slots.acquire(concurrency);
    if (failure.get() != null) {
      throw new IllegalStateException("a payment failed", failure.get());
    }
    return payments * TimeUnit.SECONDS.toNanos(1) / (System.nanoTime() - start);
  }
}
