"""What the client needs from aiohttp beyond its documentation. A release that changes it would raise no error."""

from __future__ import annotations

import asyncio
import re
import unittest
from functools import partial
from pathlib import Path

import aiohttp
from aiohttp import web
from yarl import URL

from ursula_client.transport import http, pool


class Undocumented(unittest.IsolatedAsyncioTestCase):
    def test_users_get_only_the_minor_version_that_the_tests_use(self) -> None:
        major, minor = map(int, aiohttp.__version__.split(".")[:2])
        project = (Path(__file__).parents[1] / "pyproject.toml").read_text(encoding="utf-8")

        self.assertEqual(re.findall(r'"aiohttp (.*?)"', project), [f">={major}.{minor},<{major}.{minor + 1}"])

    def test_the_finalizers_that_the_client_replaces_are_in_these_classes(self) -> None:
        for owner in (aiohttp.ClientResponse, aiohttp.connector.Connection, aiohttp.BaseConnector):
            self.assertIn("__del__", vars(owner))

    async def test_the_end_of_a_body_releases_its_connection_and_the_longest_idle_one_comes_first(self) -> None:
        request = aiohttp.ClientRequest("GET", await self.serve(), loop=asyncio.get_running_loop())
        released: list[object] = []

        async with aiohttp.TCPConnector() as connector:
            leases = [await connector.connect(request, [], pool.NO_TIMEOUT) for _ in range(3)]
            protocols = [lease.protocol for lease in leases]
            for lease in leases:
                lease.add_callback(partial(released.append, lease.protocol))
                head = await http.exchange(request, lease)
                self.assertEqual(await head.content.read(), b"body")

            self.assertEqual(released, protocols)

            for protocol in protocols:
                lease = await connector.connect(request, [], pool.NO_TIMEOUT)
                self.assertIs(lease.protocol, protocol)
                lease.close()

    async def serve(self) -> URL:
        async def answer(_: web.BaseRequest) -> web.Response:
            return web.Response(body=b"body")

        runner = web.ServerRunner(web.Server(answer))
        await runner.setup()
        self.addAsyncCleanup(runner.cleanup)

        await web.TCPSite(runner, "127.0.0.1", 0).start()
        return URL.build(scheme="http", host="127.0.0.1", port=runner.addresses[0][1])
