"""When the token function is called, with a simulated clock."""

from __future__ import annotations

import asyncio
import base64
import gc
import json
import unittest
import warnings
from collections.abc import Callable
from itertools import pairwise, product
from types import SimpleNamespace
from unittest import mock

from ursula_client.transport.tokens import Tokens, call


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


class Cancellation(unittest.TestCase):
    def test_leaves_no_coroutine_of_the_function_unawaited(self) -> None:
        async def fetch() -> str:
            return "token"

        async def cancel_after(steps: int, has_home: bool) -> None:
            calling = asyncio.create_task(call(fetch, asyncio.get_running_loop() if has_home else None))
            for _ in range(steps):
                await asyncio.sleep(0)

            calling.cancel()

        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always", RuntimeWarning)
            for steps, has_home in product(range(8), (False, True)):
                asyncio.run(cancel_after(steps, has_home))
            gc.collect()

        self.assertEqual([str(warning.message) for warning in caught if warning.category is RuntimeWarning], [])
