package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.List;
import org.bouncycastle.crypto.digests.Blake3Digest;
import org.bouncycastle.crypto.params.Blake3Parameters;
import org.kanjo.codec.Codecs;
import org.kanjo.types.BlindedLeaf;
import org.kanjo.types.Hash;
import org.kanjo.types.Header;
import org.kanjo.types.StatePath;
import org.kanjo.types.Table;

/** The paths of RFC 6962 trees and of the state tree (sections 2 and 3 of the specification). */
final class Merkle {
  private static final byte[] LEAF = {0};
  private static final byte[] NODE = {1};
  private static final byte[] ROW_KEY = blake3(Blake3Parameters.context(ascii("kanjo 2026 state row v1")));
  private static final byte[] LEAF_KEY = blake3(Blake3Parameters.context(ascii("kanjo 2026 state leaf v1")));
  private static final byte[] NODE_KEY = blake3(Blake3Parameters.context(ascii("kanjo 2026 state node v1")));
  private static final int PARTITIONS = 64;
  private static final int TREES = 4_096;

  private Merkle() {}

  /**
   * Checks that {@code leaf} is number {@code index} of the {@code size} leaves under {@code root}.
   */
  static void checkInclusion(Hash leaf, long index, long size, List<Hash> path, Hash root, String tree) {
    check(root.equals(root(leaf, index, size, path)), "merkle_path", "the path does not lead to the root of the " + tree);
  }

  /** Returns the root that an inclusion path leads to, or null if it does not fit the position. */
  static Hash root(Hash leaf, long index, long size, List<Hash> path) {
    if (index >= size) {
      return null;
    }
    int inner = Long.SIZE - Long.numberOfLeadingZeros(index ^ (size - 1));
    if (path.size() != inner + Long.bitCount(index >> inner)) {
      return null;
    }
    Hash digest = Hash.sha256(LEAF, leaf.toArray());
    for (int level = 0; level < path.size(); level++) {
      boolean isLeft = level < inner && (index >> level & 1) == 0;
      digest = isLeft ? node(digest, path.get(level)) : node(path.get(level), digest);
    }
    return digest;
  }

  /** Returns whether a tree extends a smaller one, by RFC 9162 section 2.1.4.2. */
  static boolean isConsistent(long oldSize, long newSize, Hash oldRoot, Hash newRoot, List<Hash> path) {
    if (oldSize == 0) {
      return path.isEmpty() && oldRoot.equals(Hash.sha256(new byte[0]));
    }
    if (path.isEmpty()) {
      return false;
    }
    var hashes = path.iterator();
    Hash older = Long.bitCount(oldSize) == 1 ? oldRoot : hashes.next();
    Hash newer = older;
    int shift = Long.numberOfTrailingZeros(oldSize);
    long oldNode = (oldSize - 1) >> shift;
    long newNode = (newSize - 1) >> shift;
    while (hashes.hasNext()) {
      if (newNode == 0) {
        return false;
      }
      Hash sibling = hashes.next();
      if ((oldNode & 1) == 1 || oldNode == newNode) {
        older = node(sibling, older);
        newer = node(sibling, newer);
        shift = Long.numberOfTrailingZeros(oldNode) + 1;
      } else {
        newer = node(newer, sibling);
        shift = 1;
      }
      oldNode >>= shift;
      newNode >>= shift;
    }
    return newNode == 0 && older.equals(oldRoot) && newer.equals(newRoot);
  }

  /** Returns the leaf of a row, which hides the row's hash. */
  static BlindedLeaf leaf(Hash key, Hash next, Hash row) {
    return new BlindedLeaf(key, next, new Hash(blake3(Blake3Parameters.key(ROW_KEY), row.toArray(), new byte[32])));
  }

  /**
   * Checks that {@code path} leads from {@code leaf} to the state root, in the table and partition
   * of {@code place}.
   */
  static void checkLeaf(Header header, RowId place, BlindedLeaf leaf, StatePath path) {
    check(path.table() == place.table() && path.partition() == place.partition(), "wrong_partition", "the path is of another partition");
    int depth = depth(path);
    List<Hash> runs = afterSiblings(path);
    check(path.slot() < path.leaves() && depth <= Integer.SIZE && runs.size() <= 1 && path.siblings().size() == depth + runs.size(),
        "state_path", "the path has a wrong shape");
    byte[] location = {(byte) path.table().number(), (byte) path.partition(), 0};
    byte[] digest = blake3(Blake3Parameters.key(LEAF_KEY), leaf.key().toArray(), leaf.next().toArray(), leaf.blindedRow().toArray(),
        Arrays.copyOf(location, 32));
    for (int level = 0; level < depth; level++) {
      byte[] sibling = path.siblings().get(level).toArray();
      boolean isLeft = (path.slot() >> level & 1) == 0;
      digest = blake3(Blake3Parameters.key(NODE_KEY), isLeft ? digest : sibling, isLeft ? sibling : digest);
    }
    byte[] leaves = Codecs.U64.encode(path.leaves());
    Hash partition = runs.isEmpty() ? Hash.tagged("kanjo/part/1", location, leaves, digest)
        : Hash.tagged("kanjo/part/2", location, leaves, digest, runs.getFirst().toArray());
    Hash top = root(partition, (long) PARTITIONS * path.table().number() + path.partition(), TREES, path.partitions());
    check(top != null, "state_path", "the path above the partition has a wrong length");
    check(Hash.tagged("kanjo/state/1", top.toArray()).equals(header.stateRoot()), "state_root_mismatch", "the row is not in the state");
  }

  static int depth(StatePath path) {
    return Long.SIZE - Long.numberOfLeadingZeros(path.leaves() - 1);
  }

  /** Returns what a path says about the sorted runs of its partition. */
  static List<Hash> afterSiblings(StatePath path) {
    return path.table() == Table.EXTERNAL_IDS ? path.siblings().stream().skip(depth(path)).toList() : List.of();
  }

  static Hash stateNode(Hash left, Hash right) {
    return new Hash(blake3(Blake3Parameters.key(NODE_KEY), left.toArray(), right.toArray()));
  }

  private static Hash node(Hash left, Hash right) {
    return Hash.sha256(NODE, left.toArray(), right.toArray());
  }

  private static byte[] blake3(Blake3Parameters mode, byte[]... parts) {
    var blake3 = new Blake3Digest(256);
    blake3.init(mode);
    for (byte[] part : parts) {
      blake3.update(part, 0, part.length);
    }
    byte[] digest = new byte[32];
    blake3.doFinal(digest, 0);
    return digest;
  }

  private static byte[] ascii(String text) {
    return text.getBytes(StandardCharsets.US_ASCII);
  }
}
