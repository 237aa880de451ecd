"""The sorted runs that hold the keys of external ids (`spec/format-proofs.md`, section 3)."""

from collections.abc import Iterator
from dataclasses import replace
from functools import reduce
from itertools import islice

from .. import types as t
from ._merkle import require, split_path, state_node

_PAGE = 64


def _require_open(condition: bool) -> None:
    require(condition, "state_path", "the path does not open its sorted runs")


def _depths(count: int) -> list[int]:
    """Returns the depths of the runs of `count` keys, oldest first."""
    depths: list[int] = []
    closed, depth = count // _PAGE, 6
    while closed:
        closed, own = divmod(closed - 1, 8)
        depths, depth = [depth] * (own + 1) + depths, depth + 3
    return depths


def _take(words: Iterator[t.Hash], count: int) -> list[t.Hash]:
    taken = list(islice(words, count))
    _require_open(len(taken) == count)
    return taken


def _number(words: Iterator[t.Hash], most: int) -> int:
    number = int.from_bytes(bytes.fromhex(_take(words, 1)[0]), "little")
    _require_open(number <= most)
    return number


def _span(
    words: Iterator[t.Hash], depth: int, first: t.RowKey, last: t.RowKey
) -> tuple[list[t.RowKey], t.Hash]:
    """Reads adjacent keys of a run that enclose a range. Returns them, and the run's root."""
    start = _number(words, 1 << depth)
    nodes = keys = _take(words, _number(words, (1 << depth) - start))
    _require_open(bool(keys) and (start == 0 or keys[0] < first))
    _require_open(start + len(keys) == 1 << depth or keys[-1] > last)
    for _ in range(depth):
        row = _take(words, start % 2) + nodes + _take(words, (start + len(nodes)) % 2)
        nodes, start = list(map(state_node, row[::2], row[1::2], strict=True)), start // 2
    return keys, nodes[0]


def open_runs(
    path: t.StatePath, first: t.RowKey, last: t.RowKey
) -> tuple[t.StatePath, list[t.RowKey]]:
    """Takes the path of the lower bound of a range. Returns it with the digest of the runs in place
    of their opening, and the keys that they have in the range, in ascending order."""
    siblings, opening = split_path(path)
    if not opening:
        return path, []
    words = iter(opening)
    count = _number(words, 2**32)
    spans = [_span(words, depth, first, last) for depth in _depths(count)]
    recent = _take(words, count % _PAGE)
    _require_open(next(words, None) is None)
    digest = reduce(state_node, [*(root for _, root in spans), *recent, opening[0]], "0" * 64)
    shown = [key for keys, _ in spans for key in keys] + recent
    unlinked = sorted(key for key in shown if first <= key <= last)
    return replace(path, siblings=[*siblings, digest]), unlinked
