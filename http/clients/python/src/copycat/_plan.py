"""The logic of both clients is written as plans: generators that yield the I/O that they need.

`_blocking` runs plans with threads and `_awaiting` with asyncio.
"""

import functools
import time
from collections.abc import Awaitable, Callable, Coroutine, Generator
from typing import Any, Concatenate, NamedTuple, ParamSpec, Protocol, TypeVar, cast, overload

import httpx

P = ParamSpec("P")
T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


def now() -> float:
    """Reads a monotonic clock. On Linux, it includes the time that the machine was suspended."""
    clock = getattr(time, "CLOCK_BOOTTIME", None)
    return time.monotonic() if clock is None else time.clock_gettime(clock)


class Expiry(Protocol):
    """An event that sets itself at its deadline, and in a forked child."""

    deadline: float

    def is_set(self) -> bool: ...
    def set(self) -> None: ...


class Sleep(NamedTuple):
    """A pause, which the event cuts short."""

    seconds: float
    event: Expiry | None = None


class Undo(NamedTuple):
    """Names the plan to run, given a transport, if the call is interrupted from here on."""

    plan: "Callable[[Any], Plan[None]] | None"


# A request is answered with its response, or with the exception that ended it.
Plan = Generator[httpx.Request | Sleep | Undo | Awaitable[Any], Any, T]


class Blocking:
    """Marks a class whose operations return their results."""


class Awaiting:
    """Marks a class whose operations return coroutines."""


class Operation(Protocol[P, T_co]):
    """The type of a method that both clients have."""

    @overload
    def __get__(self, this: Blocking, owner: Any, /) -> Callable[P, T_co]: ...
    @overload
    def __get__(self, this: Awaiting, owner: Any, /) -> Callable[P, Coroutine[Any, Any, T_co]]: ...


def operation(plan: Callable[Concatenate[Any, P], Plan[T]]) -> Operation[P, T]:
    """Turns a plan into a method that runs it on its object's transport."""

    @functools.wraps(plan)
    def method(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Any:
        return self._transport.run(plan(self, *args, **kwargs))

    return cast("Operation[P, T]", method)
