"""Both trees do what a dict or a list does, and they make the same rows."""

import gc
import random
import weakref
from typing import Any

import pytest

from eraft import limits
from eraft._impl import load_twin
from eraft._impl import row_codec as codec
from eraft._pure.kv.tree import DamagedTree, Item, decode_page, encode_page
from eraft.errors import ProtocolError
from eraft.storage import rows as layout
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from tests.shardkv.types.trees import check_trees, make_tiny

pytest.importorskip("eraft._core.kv.tree")
TWINS = [load_twin("tree", impl) for impl in ("cython", "python")]


class Stored:
    """A tree whose changes are written after each command."""

    def __init__(self, twin: Any, number: int = 4) -> None:
        self.twin, self.number = twin, number
        self.rows = ReplicaRows(MemoryStore(), 1)
        self.key = codec.data_key(self.rows.data_prefix, b"key")
        self.root = b""

    def run(self, *calls: tuple[Any, ...]) -> list[Any]:
        """Call methods in one command; return their results, the root and the changes."""
        pages = self.twin.Pages(self.rows, self.key, lambda _: None)
        pages.limit(1 << 40, pytest.fail)
        tree = self.twin.Tree(pages, self.root, self.number == 1)
        results = [getattr(tree, name)(*args) for name, *args in calls]
        self.root, changes = tree.encode(), pages.take_changes()
        self.rows.rows.update(changes)
        self.rows.rows[self.key] = None
        if len(tree):
            flags = bytes((self.number | layout.PAGED * tree.paged,))
            self.rows.rows[self.key] = flags + bytes(16) + self.root
        return [results, len(tree), tree.changed, tree.height, self.root, pages.count, changes]

    @property
    def stored(self) -> dict[bytes, bytes]:
        return {key[4:]: row for key, row in self.rows.rows.items() if row is not None}

    def everything(self, backwards: bool = False) -> list[tuple[bytes, bytes]]:
        found: list[tuple[bytes, bytes]] = []
        count = self.run()[1]
        while len(found) < count:
            rank = count - 1 - len(found) if backwards else len(found)
            found += self.run(("items", rank, count, backwards))[0][0]
        return found


def both(sides: list[Stored], *calls: tuple[Any, ...]) -> list[Any]:
    compiled, pure = (side.run(*calls) for side in sides)
    assert compiled == pure, calls
    results: list[Any] = compiled[0]
    return results


def value_of(rng: random.Random) -> bytes:
    sizes = (0, 3, 9, limits.ITEM_BYTES // 2, limits.ITEM_BYTES - rng.randrange(16), 900)
    return rng.choice(b"ab").to_bytes() * rng.choice(sizes)


@pytest.fixture(params=["tiny", "real"])
def sizes(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "tiny":
        make_tiny(monkeypatch)


@pytest.mark.slow
@pytest.mark.parametrize("order", ["random", "rising", "falling"])
@pytest.mark.parametrize("number", [1, 4])
def test_a_map_is_as_a_dict(sizes: None, order: str, number: int) -> None:
    rng, model = random.Random(order), dict[bytes, bytes]()
    sides = [Stored(twin, number) for twin in TWINS]
    for step in range(900):
        drawn = {"random": rng.randrange(500), "rising": step, "falling": 900 - step}[order]
        name = b"%04d" % drawn + b"n" * rng.choice((0, 0, 0, limits.ITEM_BYTES // 2))
        old = rng.choice([*model, name])
        if rng.random() < (0.8 if step < 600 else 0.15):
            name, value = rng.choice((name, name, old)), value_of(rng)
            assert both(sides, ("put", name, value)) == [name not in model]
            model[name] = value
        elif number == 1 or rng.random() < 0.95:
            assert both(sides, ("remove", old)) == [model.pop(old, None) is not None]
        else:
            rank = rng.randint(0, len(model))
            gone = sorted(model)[rank : rank + rng.choice((2, 30))]
            both(sides, ("remove_ranks", rank, len(gone)))
            model = {key: value for key, value in model.items() if key not in gone}
        assert both(sides, ("get", old)) == [model.get(old)]
        if number == 4:
            assert both(sides, ("rank_of", name)) == [sum(it < name for it in model)]
        if step % 100 == 0:
            check_trees(sides[0].stored)
            assert sorted(sides[0].everything()) == sorted(model.items())


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_sequence_is_as_a_list(sizes: None, seed: int) -> None:
    rng, model = random.Random(seed), list[bytes]()
    sides = [Stored(twin, 2) for twin in TWINS]
    for step in range(500):
        calls: list[tuple[Any, ...]] = []
        for _ in range(rng.choice((1, 1, 8))):
            rank, value = rng.choice((0, len(model), rng.randint(0, len(model)))), value_of(rng)
            chance = rng.random()
            if chance < 0.8 or rank == len(model):
                calls.append(("insert_at", rank, value))
                model.insert(rank, value)
            elif chance < 0.88:
                calls.append(("replace_at", rank, value))
                model[rank] = value
            else:
                count = min(rng.choice([1] * 30 + [5, 20, 300]), len(model) - rank)
                calls.append(("remove_ranks", rank, count))
                del model[rank : rank + count]
        both(sides, *calls)
        rank, count, value = rng.randrange(len(model) + 1), rng.randrange(40), value_of(rng)
        for ranks in (range(rank, len(model))[:count], range(rank - 1, -1, -1)[:count]):
            expected = next((it for it in ranks if model[it] == value), -1)
            call = ("find", value, ranks.start, len(ranks), ranks.step < 0)
            assert both(sides, call) == [expected]
        if step % 100 == 99:
            check_trees(sides[0].stored)
            assert [value for _, value in sides[0].everything()] == model
            assert [value for _, value in sides[0].everything(backwards=True)] == model[::-1]


@pytest.mark.slow
def test_appended_items_make_the_rows_of_single_puts(sizes: None) -> None:
    rng, sides = random.Random(1), [Stored(twin) for twin in TWINS]
    items = [(b"%05d" % number, value_of(rng)) for number in range(1500)]
    done = 0
    while done < len(items):
        count = rng.choice((0, 1, 2, 7, 40, 150))
        both(sides, ("extend", items[done : done + count]))
        done += count
    check_trees(sides[0].stored)
    assert sides[0].everything() == items
    assert sides[0].run()[3] > 1, "inner pages were split too"


@pytest.mark.parametrize("seed", range(3))
def test_removing_many_names_makes_the_rows_of_single_removals_in_any_order(
    sizes: None, seed: int
) -> None:
    rng, sides = random.Random(seed), [Stored(twin) for twin in TWINS]
    single = Stored(TWINS[0])
    model = {b"%03d" % it: value_of(rng) for it in rng.sample(range(400), 300)}
    both(sides, ("extend", sorted(model.items())))
    single.run(("extend", sorted(model.items())))
    while model:
        start = rng.randrange(-100, 400)
        names = [b"%03d" % it for it in range(start, start + rng.choice((0, 1, 30, 300)))]
        names += rng.choices([*model], k=rng.choice((0, 1, 20)))
        rng.shuffle(names)
        removed = [(it, model.pop(it)) for it in sorted({*names} & model.keys())]
        compiled, pure = (side.run(("remove_all", names)) for side in sides)
        assert compiled == pure
        assert compiled[0] == [removed]
        assert compiled[1:] == single.run(*(("remove", it) for it in names))[1:]
        check_trees(sides[0].stored)


def test_removing_many_names_reads_each_page_once() -> None:
    stored, names = Stored(TWINS[0]), [b"%05d" % number for number in range(20_000)]
    stored.run(("extend", [(it, b"value") for it in names]))
    told: list[int] = []
    pages = stored.twin.Pages(stored.rows, stored.key, told.append)
    stored.twin.Tree(pages, stored.root).remove_all(names[::20])
    all_pages_bytes = sum(map(len, stored.stored.values()))
    assert sum(told) < all_pages_bytes + len(names[::20]) * limits.ELEMENT_WORK_BYTES // 2


@pytest.mark.parametrize("twin", TWINS)
def test_a_queue_fills_its_pages_and_leaves_none(twin: Any) -> None:
    side = Stored(twin, 2)
    side.run(*(("insert_at", rank * (rank % 2), bytes(60)) for rank in range(999)))
    leaves = [row for key, row in side.stored.items() if key[0] == layout.PAGE and any(key[3:])]
    assert sorted(map(len, leaves))[2] > limits.PAGE_BYTES - 64
    side.run(*[("remove_ranks", 0, 1)] * 999)
    assert len(side.stored) == 1, "only the counter"


@pytest.mark.parametrize("twin", TWINS)
def test_names_in_inner_pages_are_short(twin: Any) -> None:
    side = Stored(twin)
    side.run(*(("put", b"%03d" % number + bytes(400), b"") for number in range(200)))
    height, items = decode_page(twin.decode_root(side.root)[2])
    assert height == 1
    assert max(len(item.name) for item in items) == 3


@pytest.mark.parametrize("twin", TWINS)
def test_an_unordered_root_keeps_the_order_of_insertion_until_it_is_split(twin: Any) -> None:
    side, names = Stored(twin, 1), [b"%d" % number for number in range(99, 9, -1)]
    side.run(*(("put", name, b"") for name in names), ("put", names[3], b"again"))
    assert [name for name, _ in side.everything()] == names
    side.run(*(("put", name, bytes(50)) for name in names))
    assert [name for name, _ in side.everything()] == sorted(names)


@pytest.mark.parametrize("twin", TWINS)
def test_missing_pages_and_ranks_are_errors(twin: Any) -> None:
    side = Stored(twin, 2)
    side.run(*(("insert_at", 0, bytes(100)) for _ in range(50)))
    for call in (("items", 50, 1), ("insert_at", 51, b""), ("replace_at", -1, b"")):
        with pytest.raises(IndexError):
            side.run(call)
    with pytest.raises(IndexError):
        side.run(("remove_ranks", 49, 2))
    side.rows.rows.clear()
    with pytest.raises(DamagedTree):
        side.run(("items", 0, 1))


def test_both_refuse_the_same_pages() -> None:
    rng, verdicts = random.Random(1), set()
    for _ in range(5000):
        names = [rng.choice((b"", b"a", b"ab", b"b")) for _ in range(rng.randrange(4))]
        items = [Item(it, bytes(rng.choice((16, 16, 16, 3))), rng.random() < 0.1) for it in names]
        page = bytearray(encode_page(rng.randrange(2), items))
        if rng.random() < 0.3:
            at = rng.randrange(len(page))
            page[at : at + rng.choice((0, 1, 99))] = rng.choice((b"", b"\0", b"\1", b"\2"))
        ordered, found = rng.random() < 0.5, set()
        for twin in TWINS:
            try:
                found.add(twin.check_page(bytes(page), ordered=ordered))
            except ProtocolError as error:
                found.add(str(error))
        assert len(found) == 1, page
        verdicts |= found
    assert None in verdicts and len(verdicts) > 5


@pytest.mark.parametrize("twin", TWINS)
def test_a_sound_page_that_is_too_large_is_refused(twin: Any) -> None:
    items = [Item(b"", bytes(100), False)] * (limits.CACHED_ROW_BYTES // 100)
    twin.check_page(encode_page(0, items[: len(items) // 2]))
    with pytest.raises(ProtocolError):
        twin.check_page(encode_page(0, items))


@pytest.mark.slow
@pytest.mark.parametrize("twin", TWINS)
def test_a_tree_is_collected_with_the_view_that_counts_its_work(twin: Any) -> None:
    """Blocked clients and backups drop their views with open trees."""

    def view(work_bytes: int) -> None: ...

    stored = Stored(twin)
    view.tree = twin.Tree(twin.Pages(stored.rows, stored.key, view))
    kept = weakref.ref(view)
    del view
    gc.collect()
    assert kept() is None


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_both_measure_the_largest_value_that_is_left(sizes: None, seed: int) -> None:
    rng, sides = random.Random(seed), [Stored(twin, 2) for twin in TWINS]
    values = [bytes(rng.choice((1, 700 + rng.randrange(99)))) for _ in range(150)]
    both(sides, *(("insert_at", rank, value) for rank, value in enumerate(values)))
    while values:
        rank = values.index(max(values))
        del values[rank]
        largest_bytes = max((len(it) for it in values if len(it) > 1), default=0)
        assert both(sides, ("remove_ranks", rank, 1), ("measure",))[1] == largest_bytes
