package org.kanjo.test;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.kanjo.codec.Codecs;
import org.springframework.util.FileSystemUtils;

/**
 * A {@code kanjo dev} process with a new ledger, on a free port and in a temporary directory. It
 * works without a Spring context too.
 */
public final class DevNode implements AutoCloseable {
  private static final long START_TIMEOUT_S = 60;
  private static final long STOP_TIMEOUT_S = 20;

  private final String binary;
  private final Path directory;
  private final Process process;
  private final String url;

  private DevNode(String binary) throws IOException {
    this.binary = binary;
    directory = Files.createTempDirectory("kanjo-test-");
    Path log = directory.resolve("dev.log");
    try {
      process = command("dev", "--json", "--no-sql", "--no-wallets", "--listen", "127.0.0.1:0", "--data", data().toString())
          .redirectError(log.toFile()).start();
    } catch (IOException error) {
      FileSystemUtils.deleteRecursively(directory);
      throw new IOException("cannot run '" + binary + "': set kanjo.test.binary or KANJO_BINARY, or put kanjo on the PATH", error);
    }
    // Killing the process ends the read.
    var started = new CompletableFuture<Void>();
    started.orTimeout(START_TIMEOUT_S, TimeUnit.SECONDS).exceptionally(late -> {
      process.destroyForcibly();
      return null;
    });
    String line = process.inputReader().readLine();
    started.complete(null);
    url = line == null || !line.startsWith("{") ? "" : Codecs.JSON.parse(line).path("api").asString("");
    if (url.isEmpty()) {
      String output = Objects.toString(line, "") + Files.readString(log);
      close();
      throw new IOException("kanjo dev did not start: " + output);
    }
  }

  /** Starts the {@linkplain #defaultBinary() default binary}, and waits until it listens. */
  public static DevNode start() {
    return start(defaultBinary());
  }

  /** Starts {@code binary}, and waits until it listens. */
  public static DevNode start(String binary) {
    try {
      return new DevNode(binary);
    } catch (IOException error) {
      throw new UncheckedIOException(error.getMessage(), error);
    }
  }

  /** Returns the environment variable {@code KANJO_BINARY}, or else {@code kanjo}. */
  public static String defaultBinary() {
    return System.getenv().getOrDefault("KANJO_BINARY", "kanjo");
  }

  /** Returns the address of the HTTP API. */
  public String url() {
    return url;
  }

  /** Returns the path of the genesis. */
  public Path genesis() {
    return data().resolve("genesis.json");
  }

  /** Returns the path of the operator's unencrypted key file. */
  public Path operatorKey() {
    return data().resolve("home/keys/operator.json");
  }

  /**
   * Returns the properties that connect the Spring Boot starter to this node, and clear those of
   * any other ledger.
   */
  public Map<String, Object> properties() {
    Map<String, Object> properties = new HashMap<>();
    Stream.of("api-key", "api-key-file", "tls-ca", "ssl-bundle", "user").forEach(name -> properties.put("kanjo." + name, ""));
    properties.put("kanjo.nodes", url);
    properties.put("kanjo.genesis", genesis().toString());
    properties.put("kanjo.key-file", operatorKey().toString());
    properties.put("kanjo.events.cursor-directory", directory.resolve("cursors").toString());
    return properties;
  }

  /**
   * Returns a {@code kanjo} command, such as {@code events}, that uses this node and the operator's
   * keys.
   */
  public ProcessBuilder command(String... arguments) {
    var command = new ProcessBuilder(Stream.concat(Stream.of(binary), Stream.of(arguments)).toList());
    // The developer's own settings must not point a test at a real ledger.
    command.environment().keySet().removeIf(name -> name.startsWith("KANJO_"));
    command.environment().put("KANJO_HOME", data().resolve("home").toString());
    Optional.ofNullable(url).ifPresent(address -> command.environment().put("KANJO_NODE", address));
    return command;
  }

  /** Stops the node and deletes its data. */
  @Override
  public void close() {
    process.destroy();
    process.onExit().completeOnTimeout(process, STOP_TIMEOUT_S, TimeUnit.SECONDS).join().destroyForcibly().onExit().join();
    FileSystemUtils.deleteRecursively(directory.toFile());
  }

  private Path data() {
    return directory.resolve("data");
  }
}
