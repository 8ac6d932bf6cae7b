"""Many connections with TLS that are needed at the same moment."""

import asyncio
import unittest
from contextlib import suppress
from typing import Any
from unittest import mock

from ursula_client.transport.http import CHANGE_HANDSHAKES_MAX, HANDSHAKES_MAX, Http, Unreachable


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
            await (await http.send("POST", "/", {})).read()

        with mock.patch.object(http, "_connect", side_effect=Http(f"http://{url}", None, None)._connect) as connect:
            appends = asyncio.gather(*(append() for _ in range(1000)))
            await asyncio.sleep(0)
            self.assertEqual(connect.call_count, CHANGE_HANDSHAKES_MAX)
            await appends
            await asyncio.gather(*(append() for _ in range(1000)))

        self.assertLess(connect.call_count, 100)
        self.assertEqual(len(http._idle), connect.call_count)
        http.close()
        await asyncio.gather(*handlers)
