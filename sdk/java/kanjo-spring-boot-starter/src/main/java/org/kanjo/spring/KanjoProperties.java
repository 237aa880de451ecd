package org.kanjo.spring;

import java.io.File;
import java.time.Duration;
import java.util.List;
import org.kanjo.Kanjo;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The {@code kanjo.*} properties. An unknown one prevents the application from starting. A file is
 * given as a path, or as a resource such as {@code classpath:genesis.json}.
 *
 * @param nodes Addresses of the nodes or gateways of one ledger.
 * @param genesis The ledger's genesis.json. Without it, the genesis is fetched from a node at
 *     startup and trusted.
 * @param apiKey API key. It is sent to other machines only with https.
 * @param apiKeyFile File that contains the API key.
 * @param tlsCa Certificate authority of the nodes (PEM), instead of the system's.
 * @param sslBundle Name of an SSL bundle with the certificate authority and a client certificate.
 * @param keyFile Key file of the application's user, as "kanjo key new" writes it. A Signer bean
 *     can replace it.
 * @param passphrase Passphrase of the key file.
 * @param user Id of the application's user. Needed only if its keys have changed since it
 *     registered.
 * @param timeout Time limit of a read, including retries.
 * @param submitTimeout Time limit of a submission, including retries. After it, the outcome may be
 *     unknown.
 * @param validFor Time for which a signed transaction is valid.
 * @param maxBatch Maximum number of concurrent transactions that share a request.
 * @param webhookSecretFile File that "kanjo events secret" wrote. It enables the WebhookVerifier
 *     bean.
 * @param trust What proofs must meet.
 * @param events Settings of the event listeners.
 * @param test Settings of the KanjoTest annotation.
 */
@ConfigurationProperties(prefix = "kanjo", ignoreUnknownFields = false)
public record KanjoProperties(
    @DefaultValue(Kanjo.DEFAULT_NODE) List<String> nodes,
    String genesis,
    String apiKey,
    String apiKeyFile,
    String tlsCa,
    String sslBundle,
    String keyFile,
    char[] passphrase,
    String user,
    @DefaultValue("30s") Duration timeout,
    @DefaultValue("60s") Duration submitTimeout,
    @DefaultValue("120s") Duration validFor,
    @DefaultValue("1000") int maxBatch,
    String webhookSecretFile,
    @DefaultValue Trust trust,
    @DefaultValue Events events,
    @DefaultValue Test test) {

  /**
   * The trust policy for proofs.
   *
   * @param minSigners Minimum number of signers of every certificate. Default: the quorum floor of
   *     the genesis.
   * @param minExecutors Minimum number of executors among them.
   */
  public record Trust(Integer minSigners, Integer minExecutors) {}

  /**
   * Settings of {@link KanjoListener} methods.
   *
   * @param cursorDirectory Directory in which listeners keep their place. A CursorStore bean can
   *     replace it.
   * @param retryDelay Wait before an event is delivered again to a listener that threw an
   *     exception. Up to half as much is added at random.
   * @param autoStartup Whether listeners start with the application.
   */
  public record Events(File cursorDirectory, @DefaultValue("5s") Duration retryDelay, @DefaultValue("true") boolean autoStartup) {}

  /**
   * Settings of {@code @KanjoTest}.
   *
   * @param binary Path of the kanjo binary. Default: the environment variable KANJO_BINARY, or
   *     kanjo on the PATH.
   */
  public record Test(String binary) {}

  /** Leaves out the secrets. */
  @Override
  public String toString() {
    return "KanjoProperties" + nodes;
  }
}
