"""Many connections with TLS that are needed at the same moment."""

import asyncio
import unittest
from unittest import mock

from ursula_client.http import HANDSHAKES_MAX, Http, Unreachable


class Handshakes(unittest.IsolatedAsyncioTestCase):
    async def test_readers_take_turns_without_delaying_an_append_and_fail_together(self) -> None:
        http = Http("https://127.0.0.1:1", None, None)
        silence_ends = asyncio.Event()

        async def stay_silent(transfer: object) -> None:
            await silence_ends.wait()
            raise Unreachable("silent")

        with mock.patch.object(http, "_connect", side_effect=stay_silent) as connect:
            methods = ["GET"] * 1000 + ["POST"]
            requests = asyncio.gather(*(http.send(method, "/", {}) for method in methods), return_exceptions=True)
            await asyncio.sleep(0)
            self.assertEqual(connect.call_count, HANDSHAKES_MAX + 1)
            silence_ends.set()
            self.assertEqual({str(error) for error in await requests}, {"silent"})
            self.assertEqual(connect.call_count, HANDSHAKES_MAX + 1)
