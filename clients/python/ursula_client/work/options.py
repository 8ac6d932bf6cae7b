"""What a program passes to `work`, and what its handler can answer. Pure."""

from __future__ import annotations

import inspect
import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Protocol

from ..read.events import Event
from ..read.state import compare
from ..transport.encoding import Encoder
from ..transport.times import seconds_of

RETRY_SECONDS_MAX = 86_400
GENERATOR = "a handler cannot be a generator, because a call does not run its body: remove the yield"
ASYNC_PREDICATE = "where must answer at once, so it cannot be async: decide in the handler instead"
CONDITIONS_MAX = 16
INTERRUPT = f"interrupt has 1 to {CONDITIONS_MAX} fields, each with a text, a number, a bool or None, such as {{'type': 'stop'}}"

Selector = Callable[[Event], object] | Mapping[str, Any] | None


class Flag(Protocol):
    """Such as a `threading.Event` or an `asyncio.Event`."""

    def is_set(self) -> bool: ...


class Retry(Exception):
    """A handler raises or returns this to get its event again, `after` so many seconds or the default pause.

    It counts as an attempt, and does not end the worker. Descriptions and dead letters show the `reason`.
    """

    reason: str | None = None

    def __init__(self, after: float | timedelta | None = None, *, reason: str | None = None) -> None:
        seconds = None if after is None else seconds_of("after", after)
        if seconds is not None and not 0 <= seconds <= RETRY_SECONDS_MAX:
            raise ValueError(f"after is from 0 to {RETRY_SECONDS_MAX} seconds, not {seconds:g}")
        if reason is not None and not isinstance(reason, str):
            raise TypeError(f"reason is a text, not {type(reason).__name__}")

        super().__init__(seconds)
        self.after = seconds
        if reason is not None:
            self.reason = reason

    def __str__(self) -> str:
        pause = "the default pause" if self.after is None else f"{self.after:g} s"
        return f"retry after {pause}: {self.reason}" if self.reason else f"retry after {pause}"


class UnusableFunctionError(TypeError):
    """The handler or the predicate cannot work for any event. So the worker ends, and no event gets an attempt."""


@dataclass(slots=True, frozen=True, kw_only=True)
class Options:
    """The arguments of `work`."""

    handler: Callable[[Any], Any]
    worker: str | None
    until_idle: bool
    concurrency: int
    retry: bool
    where: Selector
    stop: Flag | None
    interrupt: Mapping[str, Any] | None = None
    on_interrupt: Callable[[Any], Any] | None = None

    def __post_init__(self) -> None:
        check_handler(self.handler)
        if self.on_interrupt is not None:
            check_handler(self.on_interrupt)
            if self.interrupt is None:
                raise TypeError("on_interrupt needs interrupt, such as interrupt={'type': 'stop'}")

        if not isinstance(self.concurrency, int) or self.concurrency < 1:
            raise ValueError(f"concurrency is a whole number from 1, not {self.concurrency!r}")
        if not isinstance(self.retry, bool):
            raise TypeError(f"retry is True or False, not {self.retry!r}: max_attempts of the subscription limits the attempts")
        if self.stop is not None and not callable(getattr(self.stop, "is_set", None)):
            raise TypeError(f"stop is a threading.Event or an asyncio.Event, not {type(self.stop).__name__}")


def check_handler(handler: object) -> None:
    if not callable(handler):
        raise TypeError(f"a handler is a function, not {type(handler).__name__}")
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError(GENERATOR)


def checked_selector(where: Selector, encoder: Encoder) -> Selector:
    """The option `where`. Fields get the values that an append would store."""
    if inspect.iscoroutinefunction(where):
        raise TypeError(ASYNC_PREDICATE)
    if where is None or callable(where):
        return where
    if not isinstance(where, Mapping):
        raise TypeError(f"where of a worker is a function, or fields such as {{'type': 'question'}}, not {type(where).__name__}")
    for name in where:
        if not isinstance(name, str) or name[:1] in ("", "/"):
            raise ValueError(f"where of a worker has names of fields such as 'type', not {name!r}: use a function for nested ones")
    return {name: json.loads(encoder.to_json(value)) for name, value in where.items()}


def checked_interrupt(interrupt: Mapping[str, Any] | None, encoder: Encoder) -> Mapping[str, Any] | None:
    """The option `interrupt`. The server looks for these fields, so they must fit into its filter."""
    if interrupt is None:
        return None
    if not isinstance(interrupt, Mapping) or not 0 < len(interrupt) <= CONDITIONS_MAX:
        raise TypeError(INTERRUPT)

    fields = {name: json.loads(encoder.to_json(value)) for name, value in interrupt.items()}
    for name, value in fields.items():
        if not isinstance(name, str) or name[:1] in ("", "/") or isinstance(value, (dict, list)):
            raise TypeError(INTERRUPT)
    return fields


def has_fields(data: object, fields: Mapping[str, Any]) -> bool:
    return all(isinstance(data, dict) and name in data and not compare(data[name], value) for name, value in fields.items())


def call_predicate(predicate: Callable[[Event], object], event: Event) -> bool:
    result = predicate(event)
    if inspect.isawaitable(result):
        discard(result)
        raise UnusableFunctionError(ASYNC_PREDICATE)
    return bool(result)


def call_handler(handler: Callable[[Any], Any], event: Event) -> object:
    """Returns the result of the handler, which may have to be awaited."""
    result = handler(event)
    if inspect.isawaitable(result):
        return result
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise UnusableFunctionError(GENERATOR)
    return result


def discard(result: Awaitable[Any]) -> None:
    """Prevents the warning about a coroutine that was never awaited."""
    if inspect.iscoroutine(result):
        result.close()
