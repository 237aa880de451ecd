package org.kanjo.proof;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.kanjo.types.Hash;

/** Compares the path checks with the recursive definitions of RFC 6962, for all small trees. */
class MerkleTest {
  private static final List<Hash> LEAVES = IntStream.range(0, 20).mapToObj(index -> Hash.sha256(new byte[] {(byte) index})).toList();

  @Test
  void aConsistencyPathVerifiesOnlyWhenComplete() {
    for (int size = 2; size <= LEAVES.size(); size++) {
      List<Hash> tree = LEAVES.subList(0, size);
      for (int old = 1; old < size; old++) {
        List<Hash> path = consistency(old, tree, true);
        Hash oldRoot = root(tree.subList(0, old));
        assertTrue(Merkle.isConsistent(old, size, oldRoot, root(tree), path));
        assertFalse(Merkle.isConsistent(old, size, Hash.ZERO, root(tree), path));
        assertFalse(Merkle.isConsistent(old, size, oldRoot, root(tree), path.subList(0, path.size() - 1)));
        assertFalse(Merkle.isConsistent(old, size, oldRoot, root(tree), with(path, Hash.ZERO)));
      }
    }
  }

  @Test
  void anInclusionPathLeadsToTheRootOnlyFromItsOwnIndex() {
    for (int size = 1; size <= LEAVES.size(); size++) {
      List<Hash> tree = LEAVES.subList(0, size);
      for (int index = 0; index < size; index++) {
        for (int claimed = 0; claimed <= size; claimed++) {
          assertEquals(claimed == index, root(tree).equals(Merkle.root(tree.get(index), claimed, size, inclusion(index, tree))));
        }
      }
    }
  }

  private static Hash root(List<Hash> tree) {
    return tree.size() == 1
        ? Hash.sha256(new byte[] {0}, tree.get(0).toArray())
        : Hash.sha256(new byte[] {1}, root(left(tree)).toArray(), root(right(tree)).toArray());
  }

  private static List<Hash> inclusion(int index, List<Hash> tree) {
    if (tree.size() == 1) {
      return List.of();
    }
    int split = left(tree).size();
    return index < split
        ? with(inclusion(index, left(tree)), root(right(tree)))
        : with(inclusion(index - split, right(tree)), root(left(tree)));
  }

  private static List<Hash> consistency(int old, List<Hash> tree, boolean isWhole) {
    if (old == tree.size()) {
      return isWhole ? List.of() : List.of(root(tree));
    }
    int split = left(tree).size();
    return old <= split
        ? with(consistency(old, left(tree), isWhole), root(right(tree)))
        : with(consistency(old - split, right(tree), false), root(left(tree)));
  }

  private static List<Hash> left(List<Hash> tree) {
    return tree.subList(0, Integer.highestOneBit(tree.size() - 1));
  }

  private static List<Hash> right(List<Hash> tree) {
    return tree.subList(left(tree).size(), tree.size());
  }

  private static List<Hash> with(List<Hash> path, Hash last) {
    return Stream.concat(path.stream(), Stream.of(last)).toList();
  }
}
