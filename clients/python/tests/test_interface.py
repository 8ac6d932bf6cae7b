"""The clients for threads and for asyncio offer the same."""

from __future__ import annotations

import inspect
import re
import unittest
from typing import Any

import ursula_client
from ursula_client import (
    AsyncState,
    AsyncStream,
    AsyncSubscription,
    AsyncUrsula,
    AsyncWorkEvent,
    AsyncWriter,
    State,
    Stream,
    Subscription,
    Ursula,
    WorkEvent,
    Writer,
)


def interface(kind: type) -> dict[str, tuple[str, str]]:
    """Signature and description of each public method, without the words that differ."""

    def plain(text: str) -> str:
        text = re.sub(r"AsyncGenerator\[(.*), None\]", r"Generator[\1, None, None]", text)
        text = text.replace("Async", "").replace("an `async with`", "a `with`")
        return re.sub(r"\s+", " ", text.replace(" Threads can share a writer.", ""))

    found = {"": ("", plain(inspect.getdoc(kind) or ""))}
    for name, member in inspect.getmembers(kind, inspect.isfunction):
        if name == "__init__" or not name.startswith("_"):
            found[name] = plain(str(inspect.signature(member))), plain(inspect.getdoc(member) or "")
    return found


class Interface(unittest.TestCase):
    def test_both_clients_have_the_same_methods(self) -> None:
        pairs: list[tuple[type, type]] = [
            (Ursula, AsyncUrsula),
            (Stream, AsyncStream),
            (Writer, AsyncWriter),
            (State, AsyncState),
            (Subscription, AsyncSubscription),
            (WorkEvent, AsyncWorkEvent),
        ]
        for threads, asyncio in pairs:
            found, expected = interface(threads), interface(asyncio)
            if threads is not Ursula:
                del found["__init__"], expected["__init__"]
            self.assertEqual(found, expected)

    def test_everything_public_is_described(self) -> None:
        public: list[Any] = [getattr(ursula_client, name) for name in ursula_client.__all__]
        for kind in filter(inspect.isclass, public):
            for name, (_, description) in interface(kind).items():
                self.assertTrue(description or name == "__init__", f"{kind.__name__}.{name}")
