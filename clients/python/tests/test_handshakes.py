"""Many connections with TLS that are needed at the same moment."""

import asyncio
import unittest
from contextlib import suppress
from typing import Any
from unittest import mock

import aiohttp

from ursula_client.transport.connection import Transfer
from ursula_client.transport.http import Http
from ursula_client.transport.pool import CHANGE_HANDSHAKES_MAX, HANDSHAKES_MAX, Pool, Unreachable

from .support import PATIENCE_SECONDS


class Handshakes(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)

    async def test_readers_take_turns_without_delaying_an_append_and_fail_together(self) -> None:
        http = Http("https://127.0.0.1:1", None, None)
        silence_ends = asyncio.Event()

        async def stay_silent(*_: object) -> None:
            await silence_ends.wait()
            raise Unreachable("silent")

        with mock.patch.object(Pool, "_open", side_effect=stay_silent) as connect:
            methods = ["GET"] * 1000 + ["POST"]
            sent = [http.send(method, "/", {}, b"", PATIENCE_SECONDS, Transfer()) for method in methods]
            requests = asyncio.gather(*sent, return_exceptions=True)
            await asyncio.sleep(0)
            self.assertEqual(connect.call_count, HANDSHAKES_MAX + 1)
            silence_ends.set()
            self.assertEqual({str(error) for error in await requests}, {"silent"})
            self.assertEqual(connect.call_count, HANDSHAKES_MAX + 1)

    async def test_changes_that_are_due_together_reuse_a_few_connections(self) -> None:
        handlers: list[Any] = []

        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            handlers.append(asyncio.current_task())
            with suppress(EOFError, OSError):
                while await reader.readuntil(b"\r\n\r\n"):
                    writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
            writer.close()

        server = await asyncio.start_server(answer, "127.0.0.1", 0)
        self.addCleanup(server.close)
        url = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        http = Http(f"https://{url}", None, None)

        async def append() -> None:
            await (await http.send("POST", "/", {}, b"", PATIENCE_SECONDS, Transfer(lambda: None))).read()

        # The connections take the way of those with TLS, but have none.
        with (
            mock.patch.object(aiohttp.TCPConnector, "_get_ssl_context", return_value=None),
            mock.patch.object(Pool, "_open", autospec=True, side_effect=Pool._open) as connect,
        ):
            appends = asyncio.gather(*(append() for _ in range(1000)))
            await asyncio.sleep(0)
            self.assertEqual(connect.call_count, CHANGE_HANDSHAKES_MAX)
            await appends
            await asyncio.gather(*(append() for _ in range(1000)))

        self.assertLess(len(handlers), 100)
        self.assertEqual(len(http._current_pool()._idle), len(handlers))
        http.close()
        await asyncio.gather(*handlers)
