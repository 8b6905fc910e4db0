"""The base class of replicated objects, and the decorators of their methods.

An instance has no data. It only names an object, and has a *route* for its calls. If the program
has created the instance, the route is the member's `Client`, and a call becomes a request. If a
running method has created it, the route is that method's `Transaction`, and a call runs at once.

`write` and `read` wrap a function in a `Method`. That is a descriptor, which gives each instance a
`BoundMethod`.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from functools import lru_cache, partial, update_wrapper
from math import isfinite
from typing import (
    Any,
    ClassVar,
    Concatenate,
    Generic,
    NoReturn,
    ParamSpec,
    Protocol,
    Self,
    TypeVar,
    overload,
)

from eraft import limits
from eraft.objects import determinism, encoding, guards, layout
from eraft.objects.bridge import Bridge
from eraft.objects.entries import Call
from eraft.objects.state import State
from eraft.objects.transaction import Transaction, Wait

P = ParamSpec("P")
R = TypeVar("R")

_NO_STATE = "attributes are not state, because each member has its own: use `self.state`"


class Remote(Protocol):
    """The way from the program to the group; see `Client`."""

    @property
    def bridge(self) -> Bridge: ...
    @property
    def classes(self) -> Mapping[str, type[Replicated]]: ...
    async def call(self, request: bytes, writes: bool) -> Any: ...


class Owner(Protocol):
    """A `Member`, or the `self` of a method."""

    @property
    def _route(self) -> Remote | Transaction: ...


class Replicated:
    """An object whose state is the same on all members. Mark its methods with `write` and `read`.

    A class is stored under its name. To rename it, keep the old one: `class New(Replicated,
    name="Old")`.

    Args:
        owner: The `Member`. Within a method, pass `self` to reach another object.
        name: The object's name, which is the same on all members. An object needs no creation: it
            begins with an empty state.
    """

    _class_name: ClassVar[str]
    _methods: ClassVar[dict[str, Method[..., Any]]]
    _route: Remote | Transaction
    _object_name: str

    def __init_subclass__(cls, name: str | None = None, **more: Any) -> None:
        super().__init_subclass__(**more)
        _check_attributes(cls)
        cls._class_name = name or cls.__name__
        cls._methods = {
            it.name: it
            for base in reversed(cls.__mro__)
            for it in vars(base).values()
            if isinstance(it, Method)
        }

    def __init__(self, owner: Owner, name: str) -> None:
        route = getattr(owner, "_route", None)
        kind = type(self).__name__
        if route is None or type(name) is not str:
            raise TypeError(f'give the member and a name: {kind}(member, "name")')
        if not (
            isinstance(route, Transaction) or route.classes.get(self._class_name) is type(self)
        ):
            raise ValueError(f"each member must know the class: Member(..., classes=[{kind}])")
        vars(self).update(_route=route, _object_name=name)

    @classmethod
    def _within(cls, transaction: Transaction, name: str) -> Self:
        """Return the `self` for a method that runs in a transaction."""
        target = object.__new__(cls)
        vars(target).update(_route=transaction, _object_name=name)
        return target

    def __setattr__(self, name: str, value: object) -> NoReturn:
        raise AttributeError(f"cannot set {type(self).__name__}.{name}: {_NO_STATE}")

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._object_name!r}>"

    @property
    def _remote(self) -> Remote:
        if isinstance(self._route, Transaction):
            raise RuntimeError("a method cannot block or await: call other methods directly")
        return self._route

    @property
    def _transaction(self) -> Transaction:
        if not isinstance(self._route, Transaction):
            raise RuntimeError("only a method with @write or @read has the state and the time")
        return self._route

    @property
    def state(self) -> State:
        """The object's data, which works like a dict."""
        return self._transaction.state_of(layout.object_id(self._class_name, self._object_name))

    @property
    def now(self) -> float:
        """The time in seconds since the epoch. All members see the same, and it never goes back."""
        return self._transaction.now

    def new_id(self) -> int:
        """Return a number that is higher than any that a write method has got before."""
        return self._transaction.new_id()

    def wait(self, *, until: float | None = None, timeout_s: float | None = None) -> NoReturn:
        """Discard this call's changes, and call it again once something that it has read changes.

        Args:
            until: A time like `now`, at which it is called again even without a change.
            timeout_s: The caller gets TimeoutError if its call still waits after so many seconds.
                They count from the beginning of the call, or from this wait if the call has waited
                before. A later wait cannot extend them. To act at a certain time, use `until`.
        """
        self._transaction.uses_time |= until is not None
        raise Wait(_seconds("until", until), _seconds("timeout_s", timeout_s))


def _check_attributes(cls: type[Replicated]) -> None:
    """Refuse the ways in which a class would keep data beside its state."""
    if "__init__" in vars(cls):
        raise TypeError(f"{cls.__name__} cannot have an __init__: {_NO_STATE}")
    for name, value in vars(cls).items():
        # An empty collection is no useful constant, so it is meant to be filled.
        if isinstance(value, list | dict | set) and not value and not name.startswith("__"):
            raise TypeError(f"{cls.__name__}.{name} is meant to change, but {_NO_STATE}")
        if name in ("state", "now", "new_id", "wait"):
            raise TypeError(f"{cls.__name__}.{name} would hide eraft's `{name}`: rename it")


def _seconds(name: str, value: float | None) -> float | None:
    """Return a time as a float, or None for a time that never comes."""
    if value is None:
        return None
    # Only NaN differs from itself.
    if not isinstance(value, int | float) or value != value:
        raise TypeError(f"`{name}` must be a number of seconds, not {value!r}")
    return float(value) if isfinite(value) or value < 0 else None


class Method(Generic[P, R]):
    """A method with `write` or `read`, as an attribute of its class."""

    def __init__(self, function: Callable[Concatenate[Any, P], R], writes: bool) -> None:
        if not inspect.isfunction(function):
            raise TypeError("put @write or @read directly above a method's `def`")
        if inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function):
            raise TypeError(
                f"{function.__qualname__} must be a plain function, without `async` and `yield`."
                f" A caller can still await it, with `{function.__name__}.aio(...)`"
            )
        if writes:
            determinism.check(function)
        update_wrapper(self, function)  # type: ignore[arg-type]
        self.function: Callable[Concatenate[Any, P], R] = function
        self.writes = writes
        self.name = function.__name__
        self.check_arguments = lru_cache(maxsize=64)(partial(_bind, function))
        """Raises TypeError unless the method takes this number of arguments and these keywords."""

    @overload
    def __get__(self, target: None, owner: type | None = None) -> Self: ...
    @overload
    def __get__(self, target: Replicated, owner: type | None = None) -> BoundMethod[P, R]: ...
    def __get__(self, target: Replicated | None, owner: type | None = None) -> Any:
        return self if target is None else BoundMethod(self, target)


def _bind(function: Callable[..., Any], count: int, *keywords: str) -> None:
    try:
        inspect.signature(function).bind(None, *[None] * count, **dict.fromkeys(keywords))
    except TypeError as error:
        raise TypeError(f"{function.__qualname__}(): {error}") from None


def write(function: Callable[Concatenate[Any, P], R]) -> Method[P, R]:
    """Mark a method that may change the state. Each call runs once on every member."""
    return Method(function, writes=True)


def read(function: Callable[Concatenate[Any, P], R]) -> Method[P, R]:
    """Mark a method that only reads. It runs on the caller's member, and is linearizable."""
    return Method(function, writes=False)


class BoundMethod(Generic[P, R]):
    """A method of one object. Call it to block, or await `aio`.

    Beside what the method raises, a call can raise these:

    - `OutcomeUnknown`: the member's timeout is over, and the write may or may not take effect.
    - `NotApplied`: the timeout is over or the member has stopped, and the call has no effect.
    - `TimeoutError`: the method has waited for longer than it has allowed, and has no effect.
    """

    __slots__ = ("_method", "_target")

    def __init__(self, method: Method[P, R], target: Replicated) -> None:
        self._method = method
        self._target = target

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Call the method, and block until it has its result."""
        route = self._target._route
        method = self._method
        if isinstance(route, Transaction):
            return self._call_within(route, args, kwargs)
        request = self._request(args, kwargs, guards.active(route))
        result: R = route.bridge.run(partial(route.call, request, method.writes))
        return result

    async def aio(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Call the method from any event loop."""
        route = self._target._remote
        request = self._request(args, kwargs, guards.active(route))
        result: R = await route.bridge.run_async(partial(route.call, request, self._method.writes))
        return result

    def guard(self, /, *args: P.args, **kwargs: P.kwargs) -> AbstractContextManager[None]:
        """Return a context in which this read method runs before each call, in one step with it.

        If this method raises an exception, the guarded call raises that and has no effect.
        """
        if self._method.writes:
            raise TypeError(f"only a method with @read can be a guard, not {self._method.name}")
        return guards.Guard(self._target._remote, self._request(args, kwargs, []))

    def _call_within(
        self, transaction: Transaction, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> R:
        """Run the method for another one. As in a program's call, the two share no values."""
        args, kwargs = encoding.copy([args, kwargs])
        call = partial(self._method.function, self._target, *args, **kwargs)
        result: R = encoding.copy(call() if self._method.writes else transaction.read(call))
        return result

    def _request(
        self, args: tuple[Any, ...], kwargs: dict[str, Any], guarding: list[bytes]
    ) -> bytes:
        """Check and encode a call. A call that the members cannot resolve must never be logged."""
        target = self._target
        method = self._method
        # This is so after `super()`. A request has only the method's name, so the members would run
        # the subclass's method instead.
        if target._methods.get(method.name) is not method:
            raise TypeError(f"only a method can call the overridden {method.function.__qualname__}")
        method.check_arguments(len(args), *kwargs)
        names = target._class_name, target._object_name, method.name
        request = Call(*names, [*args], kwargs, guarding).encode()
        if len(request) > limits.OBJECT_CALL_BYTES:
            raise ValueError(
                f"a call of {len(request)} bytes: the limit is {limits.OBJECT_CALL_BYTES}"
            )
        return request
