"""What a method sees and does, and what its caller gets."""

import asyncio
import datetime
import decimal
import random
import subprocess
import sys
import time
from contextlib import suppress
from dataclasses import dataclass
from uuid import uuid4

import pytest

from eraft import limits
from eraft.errors import StorageError
from eraft.node.replica.isolation import CannotApply
from eraft.objects import Counter, Dict, Queue, Replicated, layout, read, write
from tests.objects.in_memory import START_MS, InMemory, settle


class Runs(Replicated):
    """Runs the function that a test has put into `functions`."""

    functions = (None,)

    @write
    def writing(self):
        return self.functions[0](self)

    @read
    def reading(self):
        return self.functions[0](self)


@pytest.fixture
def run(monkeypatch):
    """Return a function that runs its argument as a method, on one member for the whole test."""

    async def run(function, writes=True):
        run.member = getattr(run, "member", None) or InMemory(Runs)
        monkeypatch.setattr(Runs, "functions", (function,))
        target = Runs(run.member, "name")
        return await (target.writing if writes else target.reading).aio()

    return run


def content(self):
    return [*self.state.items()]


class Account(Replicated):
    @write
    def deposit(self, amount: int, *, note: str = "") -> tuple[int, str]:
        self.state["balance"] = self.state.get("balance", 0) + amount
        if self.state["balance"] < 0:
            raise ValueError(f"overdrawn at {object()}")
        return self.state["balance"], note


async def test_a_caller_gets_the_result_or_the_exception_which_discards_the_changes():
    member = InMemory(Account)
    account = Account(member, "ann")
    assert await account.deposit.aio(5, note="first") == (5, "first")
    with pytest.raises(ValueError, match="overdrawn") as raised:
        await account.deposit.aio(amount=-6)
    assert raised.traceback[-1].name == "deposit"
    assert await account.deposit.aio(0) == (5, "")
    assert await Account(member, "bob").deposit.aio(1) == (1, "")
    assert member.follower().digest == member.rows.digest  # with another address in the error


async def test_a_method_does_not_see_the_context_of_the_task_that_runs_it(run):
    await run(lambda self: self.state.update(third=decimal.Decimal(100) / 3))
    with decimal.localcontext(prec=4):
        assert run.member.follower().digest == run.member.rows.digest


async def test_an_exception_reaches_its_caller_however_deeply_its_parts_are_nested(run):
    nested = 0

    def reject(self):
        error = ValueError(nested)
        error.document = nested
        raise error

    for _ in range(1100):
        nested = [nested]
        with pytest.raises(ValueError):
            await run(reject)


async def test_a_guard_changes_only_its_copy_of_a_value(run):
    await run(lambda self: self.state.update(slots=[1, 2]))
    Runs.functions = (lambda self: self.state["slots"].remove(1),)
    with Runs(run.member, "name").reading.guard():
        await Counter(run.member, "other").add.aio()
    assert await run(content) == [("slots", [1, 2])]


async def test_an_inner_call_shares_no_values_with_its_caller(run):
    def method(self):
        batch = [1, 2]
        Queue(self, "batches").put(batch)
        batch.clear()
        Dict(self, "tags").set("ann", [])
        Dict(self, "tags").get("ann").append("new")
        Dict(self, "tags").setdefault("ann", []).append("new")

    await run(method)
    assert await Queue(run.member, "batches").get.aio() == [1, 2]
    assert await Dict(run.member, "tags").get.aio("ann") == []


async def test_a_read_changes_nothing_when_a_write_calls_it():
    class Slots(Replicated):
        @read
        def last(self):
            return self.state["free"].pop(), next(self.state.range())[1].pop()

        @read
        def assign(self):
            self.state["free"] = []

        @write
        def fill(self):
            free = self.state["free"] = [1, 2, 3]
            assert self.last() == (3, 2)
            with pytest.raises(RuntimeError, match="only a method with @write"):
                self.assign()
            free.append(4)
            self.state["is_filled"] = True
            return self.state["free"]

    assert await Slots(InMemory(Slots), "name").fill.aio() == [1, 2, 3, 4]


@pytest.mark.parametrize("kind", [asyncio.CancelledError, GeneratorExit])
async def test_a_cancellation_that_a_method_raises_fails_only_its_call(run, kind):
    def method(self):
        self.state["half"] = 1
        raise kind

    with pytest.raises(RuntimeError, match=f"has raised {kind.__name__}"):
        await run(method)
    assert await run(content) == []


async def test_the_exception_of_a_signal_handler_is_not_taken_for_a_result(monkeypatch):
    class Shutdown(BaseException):
        pass

    def interrupted(self):
        raise Shutdown

    member = InMemory(Runs)
    monkeypatch.setattr(Runs, "functions", (interrupted,))
    with pytest.raises(Shutdown):
        member.machine.run(Runs(member, "name").writing._request((), {}, []))


async def test_a_frozen_exception_leaves_an_inner_read_and_a_guard():
    @dataclass(frozen=True)
    class Closed(Exception):
        why: str

    class Shop(Replicated):
        @read
        def check(self):
            raise Closed("night")

        @write
        def order(self):
            self.check()

    member = InMemory(Shop)
    shop = Shop(member, "name")
    with pytest.raises(Closed):
        await shop.order.aio()
    with shop.check.guard(), pytest.raises(Closed):
        await Counter(member, "visits").add.aio()


async def test_a_dict_is_reversed_by_its_keys(run):
    def method(self):
        letters = Dict(self, "letters")
        letters.update({0: "a", 1: "b"})
        return [*reversed(letters)]

    assert await run(method) == [1, 0]


async def test_a_wait_discards_the_changes(run):
    def method(self):
        self.state["half"] = 1
        self.wait(timeout_s=0)

    with pytest.raises(TimeoutError):
        await run(method)
    assert await run(content) == []


async def test_objects_of_other_names_or_classes_have_their_own_state():
    class Settings(Dict):
        pass

    member = InMemory(Settings)
    tables = Dict(member, "a"), Dict(member, "a\0"), Dict(member, ""), Settings(member, "a")
    for number, table in enumerate(tables):
        await table.set.aio(number, number)
    assert [await it.keys.aio() for it in tables] == [[0], [1], [2], [3]]


async def test_a_change_in_place_is_stored(run):
    def first(self):
        self.state["job"] = job = {"tags": []}
        job["runs"] = 1
        self.state["pair"] = ([], 0)

    await run(first)
    await run(lambda self: self.state["job"]["tags"].append("a"))
    await run(lambda self: [it[0].append(1) for key, it in self.state.range("p")])
    assert await run(content) == [("job", {"tags": ["a"], "runs": 1}), ("pair", ([1], 0))]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
async def test_the_state_behaves_like_a_sorted_dict(run, seed, monkeypatch):
    monkeypatch.setattr("eraft.objects.state._CLEARED_SINGLY", 2 * seed)
    rng, model = random.Random(seed), {}

    def act(self):
        state, draft = self.state, dict(model)
        for _ in range(rng.randint(1, 8)):
            key, other = ((rng.randrange(3), rng.randrange(4)) for _ in range(2))
            match rng.randrange(12):
                case 0 | 1 | 2 | 3 | 4:
                    state[key] = draft[key] = rng.choice([None, 1, [2]])
                case 5 | 6:
                    assert state.pop(key, "none") == draft.pop(key, "none")
                case 7:
                    assert (key in state) == (key in draft)
                case 8:
                    inside = [it for it in sorted(draft.items()) if key <= it[0] < other]
                    assert [*state.range(key, other)] == inside
                case 9:
                    inside = [it for it in sorted(draft.items()) if it[0][0] == key[0]]
                    assert [*state.prefixed(key[0])] == inside
                case 10 if rng.random() < 0.5:
                    state.clear()
                    draft.clear()
            assert len(state) == len(draft)
        assert [*state] == sorted(draft)
        if rng.random() < 0.2:
            raise LookupError
        model.clear()
        model.update(draft)

    for _ in range(100):
        with suppress(LookupError):
            await run(act)
        if rng.random() < 0.3:
            run.member.rows.write()
    await run(lambda self: self.state.clear())
    assert not run.member.keys(layout.ITEMS) + run.member.keys(layout.LENGTHS)


async def test_the_order_of_a_methods_reads_is_not_part_of_its_effect(run):
    digests = set()
    for order in ("ab", "ba"):
        run.member = None
        await run(lambda self, order=order: self.state.update(dict.fromkeys(order, 1)))
        digests.add(run.member.rows.digest)
    assert len(digests) == 1


@pytest.mark.parametrize(
    ("slip", "error", "text"),
    [
        (lambda self: setattr(self, "count", 1), AttributeError, "attributes are not state"),
        (lambda self: self.state.update(bad={1}), TypeError, "cannot encode a set"),
        (lambda self: self.state.items(), TypeError, "cannot encode a ItemsView"),
        (lambda self: self.state.get([]), TypeError, "a key cannot be a list"),
        (lambda self: self.state["missing"], KeyError, "missing"),
        (lambda self: self.state.get("k" * limits.OBJECT_KEY_BYTES), ValueError, "a key of"),
        (lambda self: self.state.update(a=bytes(limits.OBJECT_VALUE_BYTES)), ValueError, "a value"),
        (lambda self: bytes(limits.OBJECT_RESULT_BYTES), ValueError, "a result of"),
        (lambda self: self.wait(until="soon"), TypeError, "number of seconds"),
        (lambda self: next(iter(())), RuntimeError, "StopIteration"),
    ],
)
async def test_a_slip_fails_its_caller_and_has_no_effect(run, slip, error, text):
    def method(self):
        self.state["half"] = self.new_id()
        return slip(self)

    with pytest.raises(error, match=text):
        await run(method)
    assert await run(content) == []
    assert await run(lambda self: self.new_id()) == 1


@pytest.mark.parametrize(
    "change",
    [
        lambda self: self.state.update(a=1),
        lambda self: self.state.pop("list"),
        lambda self: self.new_id(),
        lambda self: Counter(self, "other").add(),
    ],
)
async def test_a_read_method_cannot_write(run, change):
    await run(lambda self: self.state.update(list=[]))
    with pytest.raises(RuntimeError, match="only a method with @write"):
        await run(change, writes=False)
    await run(lambda self: self.state["list"].append(1), writes=False)
    assert await run(content) == [("list", [])]


async def test_a_method_changes_several_objects_in_one_step(run):
    def move(self):
        Queue(self, "jobs").put("a")
        Queue(self, "jobs").put("b")
        return 1 / (Counter(self, "moves").add() - 1)

    with pytest.raises(ZeroDivisionError):
        await run(move)
    assert await Queue(run.member, "jobs").size.aio() == 0
    await Counter(run.member, "moves").add.aio()
    assert await run(move) == 1
    assert await Queue(run.member, "jobs").size.aio() == 2


async def test_a_method_cannot_use_the_programs_own_objects_or_keep_its_state(run):
    state = []
    await run(lambda self: state.append(self.state))
    with pytest.raises(RuntimeError, match="only until its method returns"):
        state[0]["late"] = 1
    with pytest.raises(RuntimeError, match="through `self`"):
        await run(lambda _: Counter(run.member, "visits").add())


async def test_a_method_that_has_read_only_the_length_is_woken_by_a_new_key():
    class Gate(Dict):
        @read
        def filled(self):
            return len(self.state) or self.wait()

    member = InMemory(Gate)
    gate = Gate(member, "gate")
    waiting = await member.waiting(gate.filled.aio())
    await gate.set.aio("a", 1)
    await settle()
    assert waiting.done()
    assert waiting.result() == 1


async def test_a_read_of_the_time_logs_an_entry_and_no_other_read_does(run):
    assert await run(lambda self: self.now) == START_MS / 1000
    run.member.pass_time(2.5)
    entries = len(run.member.log)
    await run(content, writes=False)
    assert len(run.member.log) == entries
    assert await run(lambda self: self.now, writes=False) == START_MS / 1000 + 2.5


async def test_a_read_that_would_wait_gets_the_present_time(run):
    def method(self):
        return "due" if self.now > START_MS / 1000 else self.wait(timeout_s=0)

    await run(content)
    run.member.pass_time(1)
    assert await run(method, writes=False) == "due"


async def test_a_failure_of_the_disk_is_not_hidden_by_a_method(run, monkeypatch):
    def careless(self):
        with suppress(Exception):
            return self.state["key"]

    def fail(_):
        raise StorageError("cannot read")

    await run(content)
    monkeypatch.setattr(run.member.rows, "get", fail)
    with pytest.raises(StorageError):
        await run(careless, writes=False)


async def test_a_lack_of_memory_ends_the_replica_instead_of_being_an_outcome(run, monkeypatch):
    def hungry(_):
        raise MemoryError

    await run(content)
    monkeypatch.setattr(Runs, "functions", (hungry,))
    with pytest.raises(CannotApply, match="out of memory"):
        run.member.follower()


async def test_a_member_with_an_older_program_cannot_apply_a_newer_call():
    class Renamed(Replicated, name="Account"):
        pass

    class Shorter(Replicated, name="Account"):
        @write
        def deposit(self, amount): ...

    member = InMemory(Account)
    await Account(member, "ann").deposit.aio(1, note="new")
    for older, why in ((Counter, "is unknown"), (Renamed, "is unknown"), (Shorter, "'note'")):
        with pytest.raises(CannotApply, match=why):
            member.follower(older)
    with pytest.raises(CannotApply, match="its format is not"):
        member.apply(b"add 1")


async def test_a_wrong_call_is_refused_before_the_log():
    class Overrides(Account):
        @write
        def deposit(self, amount): ...

    member = InMemory(Account, Overrides)
    account = Account(member, "ann")
    with pytest.raises(TypeError, match=r"Account.deposit\(\): missing .* 'amount'"):
        await account.deposit.aio()
    with pytest.raises(TypeError, match="unexpected keyword argument 'notes'"):
        await account.deposit.aio(1, notes="")
    with pytest.raises(TypeError, match="cannot encode a object"):
        await account.deposit.aio(object())
    with pytest.raises(ValueError, match="a call of"):
        await account.deposit.aio(bytes(limits.OBJECT_CALL_BYTES))
    with pytest.raises(TypeError, match="overridden"):
        await super(Overrides, Overrides(member, "ann")).deposit.aio(1)
    with pytest.raises(RuntimeError, match="await obj.method.aio"):
        account.deposit(1)
    with pytest.raises(RuntimeError, match="only a method with @write or @read"):
        account.state["balance"] = 1
    with pytest.raises(ValueError, match=r"classes=\[Runs\]"):
        Runs(member, "name")
    with pytest.raises(TypeError, match="give the member and a name"):
        Account("ann", member)
    assert not member.log


@pytest.mark.parametrize(
    ("body", "why"),
    [
        ({"__init__": lambda self: None}, "cannot have an __init__"),
        ({"items": []}, "is meant to change"),
        ({"wait": lambda self: None}, "would hide"),
    ],
)
def test_a_class_that_would_keep_data_elsewhere_is_refused(body, why):
    with pytest.raises(TypeError, match=why):
        type("Slip", (Replicated,), body)


def test_only_a_plain_function_can_be_a_method():
    async def coroutine(self): ...

    def generator(self):
        yield

    for function in (coroutine, generator, staticmethod(print), property(print)):
        with pytest.raises(TypeError, match="plain function|directly above"):
            write(function)


@pytest.mark.parametrize(
    ("function", "why"),
    [
        (lambda self: time.time(), r"uses time.time, .* `self.now`"),
        (lambda self: [datetime.datetime.now() for _ in "ab"], "uses datetime.datetime.now"),
        (lambda self: random.choice("ab"), r"uses random.choice, .* `self.new_id\(\)`"),
        (lambda self: uuid4().hex, "uses uuid4"),
        (lambda self, tags=[]: tags, "has a default that could change"),
    ],
)
def test_a_write_method_that_would_differ_between_members_is_refused(function, why):
    with pytest.raises(TypeError, match=why):
        write(function)
    read(function)


class Proxy:
    """A global of a web framework, which fails outside of a request."""

    def __getattribute__(self, name):
        raise RuntimeError

    __eq__ = __call__ = __hash__ = __getattribute__


PROXY = [Proxy()]


def test_a_write_method_may_use_what_only_looks_alike(monkeypatch):
    monkeypatch.setitem(globals(), "PROXY", PROXY[0])
    write(lambda self: PROXY.now)
    write(lambda self, job: (job.time, random.Random(1).random(), datetime.datetime.fromtimestamp))


TYPED = """
from eraft.objects import Dict, Lock, Member, Queue, Replicated, write

class Account(Replicated):
    @write
    def deposit(self, amount: int) -> str:
        reveal_type(Dict[str, float](self, "rates")["a"])
        return ""

async def main(member: Member) -> None:
    reveal_type(Account(member, "a").deposit(1))
    reveal_type(await Account(member, "a").deposit.aio(1))
    reveal_type(Queue[bytes](member, "q").get())
    async with Lock(member, "a").hold() as token:
        reveal_type(token)
    Account(member, "a").deposit("one")
    await Dict[str, int](member, "d").set.aio("a", "one")
"""


@pytest.mark.system
def test_mypy_sees_the_types_of_methods(tmp_path):
    command = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "-c", TYPED]
    lines = subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()
    revealed = [it.split('"')[1].removeprefix("builtins.") for it in lines if "Revealed" in it]
    assert revealed == ["float", "str", "str", "bytes", "int"]
    assert [it.split(":")[1] for it in lines if "error:" in it] == ["16", "17"]
