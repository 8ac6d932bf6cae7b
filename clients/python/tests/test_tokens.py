"""When the token function is called, with a simulated clock."""

from __future__ import annotations

import asyncio
import base64
import json
import unittest
from collections.abc import Callable
from itertools import pairwise
from types import SimpleNamespace
from unittest import mock

from ursula_client.transport.tokens import Tokens


def jwt(**claims: object) -> str:
    payload = base64.urlsafe_b64encode(json.dumps(claims).encode())
    return f"e30.{payload.decode().rstrip('=')}.e30"


def times_of_calls(issue: Callable[[int], str]) -> list[int]:
    """Asks for a token each second for ten minutes, and always gets one."""
    now = 0
    calls: list[int] = []

    async def fetch() -> str:
        calls.append(now)
        return issue(now)

    async def run() -> None:
        nonlocal now
        tokens = Tokens(fetch, 60)
        while now < 600:
            assert isinstance(await tokens.current(), str)
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
            now += 1

    with mock.patch("ursula_client.transport.tokens.time", SimpleNamespace(time=lambda: now, monotonic=lambda: now)):
        asyncio.run(run())
    return calls


class EarlyFetch(unittest.TestCase):
    def test_a_token_is_replaced_before_its_end(self) -> None:
        self.assertEqual(times_of_calls(lambda now: jwt(exp=now + 400)), [0, 280, 560])

    def test_a_clock_that_is_behind_delays_nothing(self) -> None:
        calls = times_of_calls(lambda now: jwt(iat=now + 9000, exp=now + 9030))
        self.assertEqual({later - earlier for earlier, later in pairwise(calls)}, {15})

    def test_tokens_that_look_expired_are_fetched_rarely(self) -> None:
        self.assertLess(len(times_of_calls(lambda now: jwt(exp=now - 9000))), 10)
        self.assertLess(len(times_of_calls(lambda now: jwt(exp=30))), 15)

    def test_a_failed_fetch_keeps_the_old_token(self) -> None:
        only = [jwt(exp=600)]
        self.assertEqual(times_of_calls(lambda now: only.pop()), [0, 480, 482, 486, 494, 510, 542])

    def test_a_token_without_an_end_is_kept(self) -> None:
        for token in ("opaque", "a.b.c", jwt(), jwt(exp="soon")):
            self.assertEqual(times_of_calls(mock.Mock(return_value=token)), [0])
