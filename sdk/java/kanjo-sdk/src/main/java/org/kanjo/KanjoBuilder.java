package org.kanjo;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.kanjo.types.Genesis;
import org.kanjo.types.TrustPolicy;

/** The settings of a client. Get one from {@link Kanjo#builder()}. */
public final class KanjoBuilder {
  private static final Duration DURATION_MAX = Duration.ofDays(7);

  List<String> nodes = List.of(Kanjo.DEFAULT_NODE);
  Genesis genesis;
  String apiKey;
  SSLContext tls;
  TrustPolicy trust = TrustPolicy.DEFAULT;
  Duration maxProofAge;
  Duration timeout = Duration.ofSeconds(30);
  Duration submitTimeout = Duration.ofSeconds(60);
  Duration validFor = Duration.ofSeconds(120);
  int maxBatch = 1_000;
  Integer pageSize;

  KanjoBuilder() {}

  /**
   * Sets the addresses of the nodes or gateways of one ledger. Default:
   * {@value Kanjo#DEFAULT_NODE}.
   */
  public KanjoBuilder nodes(String... urls) {
    return nodes(List.of(urls));
  }

  /** Sets the addresses of the nodes or gateways of one ledger. */
  public KanjoBuilder nodes(List<String> urls) {
    nodes = List.copyOf(urls);
    return this;
  }

  /**
   * Sets the genesis, on which all proofs rest. Without it, {@link #connect} fetches it from a node
   * and trusts the answer. Either throws {@link UnsupportedGenesisException} for another version.
   */
  public KanjoBuilder genesis(Genesis genesis) {
    UnsupportedGenesisException.check(genesis.version());
    this.genesis = genesis;
    return this;
  }

  /** Reads the genesis from a {@code genesis.json}. */
  public KanjoBuilder genesis(Path file) throws IOException {
    return genesis(Genesis.CODEC.parse(UnsupportedGenesisException.checked(Files.readAllBytes(file))));
  }

  /** Sets the API key, or none with null. It is sent to other machines only with https. */
  public KanjoBuilder apiKey(String key) {
    apiKey = key == null ? null : key.strip();
    return this;
  }

  /** Sets the TLS configuration, for example with a client certificate. Default: the JVM's. */
  public KanjoBuilder tls(SSLContext context) {
    tls = Objects.requireNonNull(context);
    return this;
  }

  /** Trusts only the certificate authorities in this PEM text. */
  public KanjoBuilder tlsCa(String pem) {
    try {
      var authorities = KeyStore.getInstance(KeyStore.getDefaultType());
      authorities.load(null, null);
      var input = new ByteArrayInputStream(pem.getBytes(StandardCharsets.UTF_8));
      for (var certificate : CertificateFactory.getInstance("X.509").generateCertificates(input)) {
        authorities.setCertificateEntry("ca-" + authorities.size(), certificate);
      }
      InvalidArgumentException.check(authorities.size() > 0, "the PEM text contains no certificate");
      var trustManagers = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
      trustManagers.init(authorities);
      var context = SSLContext.getInstance("TLS");
      context.init(null, trustManagers.getTrustManagers(), null);
      return tls(context);
    } catch (GeneralSecurityException | IOException error) {
      throw new InvalidArgumentException("invalid certificate authority: " + error.getMessage());
    }
  }

  /**
   * Sets the minimum of signers and the trusted header for all proofs. Default: the quorum floor of
   * the genesis.
   */
  public KanjoBuilder trust(TrustPolicy policy) {
    InvalidArgumentException.check(policy.subject() == null && policy.maxAge() == null,
        "the client sets the subject; for the age, use maxProofAge");
    InvalidArgumentException.check(policy.trustedHeader() == null || policy.trustedHeader().height() != null,
        "give the trusted header's height");
    trust = policy;
    return this;
  }

  /** Refuses proofs of the current state whose block is older than this. Default: no limit. */
  public KanjoBuilder maxProofAge(Duration age) {
    maxProofAge = checked(age, "maxProofAge");
    return this;
  }

  /** Sets the time limit of a read, including retries. Default: 30 s. */
  public KanjoBuilder timeout(Duration limit) {
    timeout = checked(limit, "timeout");
    return this;
  }

  /** Sets the time limit of a submission, including retries. Default: 60 s. */
  public KanjoBuilder submitTimeout(Duration limit) {
    submitTimeout = checked(limit, "submitTimeout");
    return this;
  }

  /**
   * Sets the time for which a signed transaction is valid; at most half the ledger's replay window
   * applies. Default: 120 s.
   */
  public KanjoBuilder validFor(Duration validity) {
    validFor = checked(validity, "validFor");
    return this;
  }

  /** Sets the maximum number of concurrent transactions that share a request. Default: 1,000. */
  public KanjoBuilder maxBatch(int transactions) {
    InvalidArgumentException.check(1 <= transactions && transactions <= 65_536, "maxBatch must be 1 to 65,536");
    maxBatch = transactions;
    return this;
  }

  /** Sets the number of items that a listing fetches at a time. Default: the node's. */
  public KanjoBuilder pageSize(int items) {
    InvalidArgumentException.check(1 <= items && items <= 1_000, "pageSize must be 1 to 1,000");
    pageSize = items;
    return this;
  }

  /** Creates the client. With a genesis, this sends nothing, so the nodes need not be up yet. */
  public Kanjo connect() {
    return new Kanjo(this);
  }

  private static Duration checked(Duration duration, String name) {
    InvalidArgumentException.check(duration.compareTo(DURATION_MAX) <= 0 && duration.toMillis() > 0, name + " must be 1 ms to 7 days");
    return duration;
  }
}
