package org.kanjo;

import java.util.Map;

/**
 * What an application knows about a user, wallet or payment. Labels stay in the ledger's history,
 * so they must not contain personal data.
 *
 * @param externalId its id in your own system, which is permanent and unique among your ids of this
 *     kind; or null
 * @param category a category such as {@code merchant}, or null
 * @param metadata up to 16 pairs
 */
public record Label(String externalId, String category, Map<String, String> metadata) {
  /** No label. */
  public static final Label NONE = new Label(null, null, Map.of());

  /** Copies the metadata. */
  public Label {
    metadata = Map.copyOf(metadata);
  }

  /** Returns a label with only an external id. */
  public static Label of(String externalId) {
    return of(externalId, null);
  }

  /** Returns a label without metadata. */
  public static Label of(String externalId, String category) {
    return new Label(externalId, category, Map.of());
  }
}
