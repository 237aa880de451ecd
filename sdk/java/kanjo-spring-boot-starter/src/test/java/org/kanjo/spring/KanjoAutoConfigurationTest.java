package org.kanjo.spring;

import static org.assertj.core.api.Assertions.assertThat;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.kanjo.Account;
import org.kanjo.Kanjo;
import org.kanjo.Key;
import org.kanjo.Label;
import org.kanjo.Signer;
import org.kanjo.api.Event;
import org.kanjo.test.DevNode;
import org.kanjo.types.WalletId;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;

@Tag("node")
@Timeout(120)
class KanjoAutoConfigurationTest {
  private static DevNode node;

  @TempDir Path directory;

  @BeforeAll
  static void startNode() {
    node = DevNode.start();
  }

  @AfterAll
  static void stopNode() {
    node.close();
  }

  /** Records the references of payments, and throws once for each that starts with "poison". */
  static class Recorder {
    final BlockingQueue<String> references = new LinkedBlockingQueue<>();
    private final Set<String> poisoned = new HashSet<>();

    @KanjoListener(id = "recorder", wallet = "${test.wallet}", after = "now")
    void on(Event event) {
      String reference = event.entries().get(0).reference();
      references.add(reference);
      if (reference.startsWith("poison") && poisoned.add(reference)) {
        throw new IllegalStateException("the database is down");
      }
    }

    List<String> take(int count) throws InterruptedException {
      List<String> taken = new ArrayList<>();
      while (taken.size() < count) {
        taken.add(references.take());
      }
      return taken;
    }
  }

  @Test
  void aListenerRetriesInOrderAndResumesAfterARestart() {
    application().run(payer -> {
      KanjoTemplate template = payer.getBean(KanjoTemplate.class);
      WalletId wallet = template.createUser(null, Key.generate(), Label.NONE).wallet();
      Consumer<String> pay = reference -> template.pay(null, wallet, template.money("1", "VSM"), reference);
      var listening = application().withBean(Recorder.class).withPropertyValues("test.wallet=" + wallet, "kanjo.events.retry-delay=10ms");
      pay.accept("before the first start");
      listening.run(context -> {
        List.of("first", "poison", "third").forEach(pay);
        assertThat(context.getBean(Recorder.class).take(4)).containsExactly("first", "poison", "poison", "third");
      });
      pay.accept("while stopped");
      listening.run(context -> assertThat(context.getBean(Recorder.class).take(1)).containsExactly("while stopped"));
    });
  }

  @Test
  void aListenerWithoutAPlaceForItsCursorPreventsTheStart() {
    runner().withBean(Recorder.class).withPropertyValues("kanjo.nodes=" + node.url(), "test.wallet=")
        .run(context -> assertThat(context).getFailure().hasMessageContaining("kanjo.events.cursor-directory"));
  }

  @Test
  void anUnknownPropertyPreventsTheStart() {
    application().withPropertyValues("kanjo.events.retry-dealy=1s")
        .run(context -> assertThat(context).getFailure().rootCause().hasMessageContaining("kanjo.events.retry-dealy"));
  }

  @Test
  void theApplicationsOwnBeansReplaceThoseOfTheProperties() {
    Key key = Key.generate();
    Kanjo own = Kanjo.builder().nodes(node.url()).connect();
    application().withBean(Kanjo.class, () -> own).withBean(Signer.class, () -> key).run(context -> {
      assertThat(context.getBean(KanjoTemplate.class).client()).isSameAs(own);
      assertThat(context.getBean(KanjoTemplate.class).account().user()).isEqualTo(own.account(key).user());
    });
  }

  @Test
  void anEncryptedKeyFileOpensOnlyWithItsPassphrase() throws Exception {
    Path passphrase = Files.writeString(Files.createTempFile(directory, "passphrase", ""), "合い言葉");
    var generate = node.command("key", "new", "app", "--home", directory.toString(), "--passphrase-file", passphrase.toString());
    assertThat(generate.start().waitFor()).isZero();
    var application = application().withPropertyValues("kanjo.key-file=" + directory.resolve("keys/app.json"));
    application.withPropertyValues("kanjo.passphrase=合い言葉").run(context -> assertThat(context).hasSingleBean(Account.class));
    application.withPropertyValues("kanjo.passphrase=wrong")
        .run(context -> assertThat(context).getFailure().hasMessageContaining("passphrase"));
  }

  @Test
  void theApplicationStartsWhileTheLedgerIsDownAndReportsIt() {
    application().run(context -> assertThat(health(context)).isEqualTo("UP"));
    application().withPropertyValues("kanjo.nodes=http://127.0.0.1:1").run(context -> assertThat(health(context)).isEqualTo("DOWN"));
  }

  @Test
  void theStarterWorksWithoutTheHealthModule() {
    application().withClassLoader(new FilteredClassLoader("org.springframework.boot.health"))
        .run(context -> assertThat(context).hasSingleBean(KanjoTemplate.class).doesNotHaveBean("kanjoHealthIndicator"));
  }

  private static String health(ApplicationContext context) {
    return context.getBean(KanjoHealthIndicator.class).health().getStatus().getCode();
  }

  private static ApplicationContextRunner runner() {
    return new ApplicationContextRunner().withConfiguration(AutoConfigurations.of(KanjoAutoConfiguration.class));
  }

  private static ApplicationContextRunner application() {
    return runner().withPropertyValues(node.properties().entrySet().stream().map(Object::toString).toArray(String[]::new));
  }
}
