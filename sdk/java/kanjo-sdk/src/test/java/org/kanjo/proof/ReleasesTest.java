package org.kanjo.proof;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.kanjo.codec.Codecs;
import org.kanjo.types.Genesis;
import org.kanjo.types.TrustPolicy;

/** The proofs that each release has written, which must verify for ever. */
class ReleasesTest {
  @Test
  void theProofsOfEveryReleaseVerify() throws IOException {
    List<Path> files;
    try (Stream<Path> all = Files.walk(Path.of("../../../testing/fixtures"))) {
      files = all.filter(file -> file.toString().endsWith(".proof")).toList();
    }
    assertFalse(files.isEmpty());
    TrustPolicy policy = TrustPolicy.CODEC.fromJson(Codecs.JSON.parse("{}"));
    for (Path file : files) {
      Genesis genesis = Genesis.CODEC.fromJson(Codecs.JSON.parse(Files.readAllBytes(file.resolveSibling("genesis.json"))));
      byte[] proof = Files.readAllBytes(file);
      assertDoesNotThrow(() -> new ProofVerifier(genesis).verify(proof, policy), file.toString());
    }
  }
}
