package org.kanjo;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The waits between attempts, and their time limits. */
class TransportTest {
  private static final Duration TIMEOUT = Duration.ofSeconds(60);
  private final Transport transport = new Transport(List.of("http://127.0.0.1:1", "http://127.0.0.1:2"), null, null, TIMEOUT);

  @ParameterizedTest
  @CsvSource({"0, 0, 25, 50", "0, 1000, 1025, 2050", "1, 1000, 1050, 2100", "5000, 1000, 2000, 4000", "5000, 30000, 31000, 33000"})
  void theWaitGrowsToALimitWithJitterOnTopOfTheMinimum(int doublings, long minimumMs, long shortestMs, long longestMs) {
    assertEquals(shortestMs, Transport.backoffMs(doublings, minimumMs, 0));
    assertEquals(longestMs, Transport.backoffMs(doublings, minimumMs, 1));
  }

  @Test
  void theFirstRetryWaitsThoughThereIsAnotherNode() {
    assertTrue(transport.backoffMs(1, 0) >= 25);
  }

  @ParameterizedTest
  @CsvSource({"0, 20", "1048576, 52", "25165824, 60"})
  void anAttemptHasExtraTimeForItsUploadWithinTheTimeout(int bytes, long seconds) {
    assertEquals(Duration.ofSeconds(seconds), Duration.ofNanos(transport.attemptNanos(TIMEOUT, bytes)));
  }
}
