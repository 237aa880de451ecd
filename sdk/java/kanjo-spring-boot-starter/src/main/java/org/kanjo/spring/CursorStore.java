package org.kanjo.spring;

import java.io.IOException;
import java.util.Optional;

/**
 * Keeps the place of each {@link KanjoListener} across restarts. Define a bean of this type to keep
 * it in your database. Must be thread-safe.
 */
public interface CursorStore {
  /**
   * Returns the cursor that was last saved under {@code name}, which consists of the listener's id
   * and the chain id.
   */
  Optional<String> load(String name) throws IOException;

  /** Replaces the cursor durably and atomically. */
  void save(String name, String cursor) throws IOException;
}
