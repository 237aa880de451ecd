package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.math.BigInteger;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.NavigableSet;
import java.util.TreeSet;
import org.bouncycastle.util.Arrays;
import org.kanjo.types.Hash;
import org.kanjo.types.Header;
import org.kanjo.types.ProvenLeaf;
import org.kanjo.types.StatePath;

/** Reads the opening of the sorted runs that hold the keys of external ids (section 3). */
final class Runs {
  private static final int PAGE = 64;

  private final List<Hash> words;
  private final KeyRange range;
  private final NavigableSet<Hash> shown = new TreeSet<>();
  private int read;

  private Runs(List<Hash> words, KeyRange range) {
    this.words = words;
    this.range = range;
  }

  /** Checks the lower bound of a range, and returns the keys of the unlinked rows in that range. */
  static NavigableSet<Hash> checkLow(Header header, KeyRange range, ProvenLeaf low) {
    StatePath path = low.path();
    var runs = new Runs(Merkle.afterSiblings(path), range);
    if (!runs.words.isEmpty()) {
      var siblings = new ArrayList<>(path.siblings().subList(0, Merkle.depth(path)));
      siblings.add(runs.digest());
      path = new StatePath(path.table(), path.partition(), path.slot(), path.leaves(), siblings, path.partitions());
    }
    Merkle.checkLeaf(header, new RowId(range.table(), range.from()), low.leaf(), path);
    return runs.shown.subSet(range.from(), true, range.to(), true);
  }

  private Hash digest() {
    long count = number(1L << Integer.SIZE);
    var items = new ArrayList<Hash>();
    depths(count).forEach(depth -> items.add(span(depth)));
    List<Hash> recent = take(count % PAGE);
    checkOpen(read == words.size());
    shown.addAll(recent);
    items.addAll(recent);
    items.add(words.getFirst());
    return items.stream().reduce(Hash.ZERO, Merkle::stateNode);
  }

  /** Returns the depths of the runs of {@code count} keys, oldest first. */
  private static List<Integer> depths(long count) {
    var depths = new ArrayList<Integer>();
    for (int closed = (int) (count / PAGE), depth = 6; closed > 0; closed = (closed - 1) / 8, depth += 3) {
      depths.addAll(0, Collections.nCopies((closed - 1) % 8 + 1, depth));
    }
    return depths;
  }

  /** Reads adjacent keys of a run that enclose the range, and returns the run's root. */
  private Hash span(int depth) {
    long start = number(1L << depth);
    List<Hash> nodes = take(number((1L << depth) - start));
    checkOpen(!nodes.isEmpty() && (start == 0 || nodes.getFirst().compareTo(range.from()) < 0));
    checkOpen(start + nodes.size() == 1L << depth || nodes.getLast().compareTo(range.to()) > 0);
    shown.addAll(nodes);
    for (int level = 0; level < depth; level++, start /= 2) {
      var row = new ArrayList<>(take(start % 2));
      row.addAll(nodes);
      row.addAll(take(row.size() % 2));
      nodes = new ArrayList<>();
      for (int left = 0; left < row.size(); left += 2) {
        nodes.add(Merkle.stateNode(row.get(left), row.get(left + 1)));
      }
    }
    return nodes.getFirst();
  }

  private List<Hash> take(long count) {
    checkOpen(count <= words.size() - read);
    read += (int) count;
    return words.subList(read - (int) count, read);
  }

  private long number(long max) {
    var number = new BigInteger(1, Arrays.reverse(take(1).getFirst().toArray()));
    checkOpen(number.compareTo(BigInteger.valueOf(max)) <= 0);
    return number.longValue();
  }

  private static void checkOpen(boolean condition) {
    check(condition, "state_path", "the path does not open its sorted runs");
  }
}
