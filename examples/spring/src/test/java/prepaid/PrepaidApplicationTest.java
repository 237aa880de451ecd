package prepaid;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import org.kanjo.test.DevNode;
import org.kanjo.test.KanjoTest;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.boot.test.web.server.LocalServerPort;
import org.springframework.core.io.ClassPathResource;
import org.springframework.web.client.RestClient;
import tools.jackson.databind.JsonNode;

@KanjoTest
@SpringBootTest(webEnvironment = SpringBootTest.WebEnvironment.RANDOM_PORT,
    properties = "kanjo.webhook-secret-file=classpath:webhook.secret")
@ExtendWith(OutputCaptureExtension.class)
class PrepaidApplicationTest {
  @Autowired DevNode node;
  @LocalServerPort int port;

  @Test
  void aCustomerTopsUpPaysAndIsRefunded(CapturedOutput output, @TempDir Path directory) throws Exception {
    post("/customers/1001", "");
    post("/customers/1001/top-ups?amount=5000", "top-up-1");
    String payment = post("/customers/1001/payments?amount=1200", "order-1").get("id").asString();
    assertThat(post("/customers/1001/payments?amount=1200", "order-1").get("id").asString()).isEqualTo(payment);
    assertThat(post("/customers/1001/payments?amount=9000", "order-2").get("code").asString()).isEqualTo("insufficient_funds");
    String hold = post("/customers/1001/holds?amount=2000", "order-3").at("/created/0").asString();
    post("/holds/" + hold + "/capture?amount=1500", "capture-3");
    post("/payments/" + payment + "/refunds?amount=200", "refund-1");

    String[] statement = http().get().uri("/customers/1001/statement").retrieve().body(String[].class);
    assertThat(statement).endsWith("refund 200 JPY, balance 2500 JPY");

    // The command accepts only a secret that other users cannot read.
    Path secret = Files.createTempFile(directory, "webhook", ".secret");
    Files.write(secret, new ClassPathResource("webhook.secret").getContentAsByteArray());
    Process sender = node.command("events", "--webhook", "http://127.0.0.1:" + port + "/webhook",
        "--secret-file", secret.toString(), "--cursor-file", directory.resolve("cursor").toString())
        .redirectErrorStream(true).redirectOutput(directory.resolve("log").toFile()).start();
    try {
      await().atMost(Duration.ofMinutes(1))
          .untilAsserted(() -> assertThat(output).contains("webhook: refund credit 200", "listener: refund credit 200"));
    } finally {
      sender.destroyForcibly().waitFor();
    }
    int forged = http().post().uri("/webhook").body("{}").exchange((request, response) -> response.getStatusCode().value());
    assertThat(forged).isEqualTo(401);
  }

  private JsonNode post(String path, String key) {
    return http().post().uri(path).header("Idempotency-Key", key).exchange((request, response) -> response.bodyTo(JsonNode.class));
  }

  private RestClient http() {
    return RestClient.create("http://127.0.0.1:" + port);
  }
}
