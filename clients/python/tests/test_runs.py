"""What the modules for agent frameworks share."""

from __future__ import annotations

import asyncio
import unittest

from ursula_client import AsyncUrsula
from ursula_client.integrations import runs

from .support import ServerTest, data_of
from .test_vectors import vectors

NAMES = vectors("run_names")


class Names(unittest.TestCase):
    def test_an_id_has_its_segment_and_back(self) -> None:
        for case in NAMES["segments"]:
            self.assertEqual((runs.segment(case["id"]), runs.id_of(case["segment"])), (case["segment"], case["id"]))

    def test_a_long_id_is_shortened(self) -> None:
        for case in NAMES["shortened"]:
            self.assertEqual((runs.segment(case["id"]), runs.id_of(case["segment"])), (case["segment"], None))

    def test_a_foreign_segment_has_no_id(self) -> None:
        self.assertEqual([name for name in NAMES["foreign"] if runs.id_of(name) is not None], [])

    def test_a_title_is_one_short_line(self) -> None:
        for case in NAMES["titles"]:
            self.assertEqual(runs.title(case["text"]), case["title"])

    def test_own_attributes_replace_only_the_title(self) -> None:
        text = runs.text_of([{"text": "Hi"}, {"image": 1}, "there"])
        self.assertEqual(runs.attributes("f", text=text), {"title": "Hi there", "framework": "f"})
        own = {"title": "Mine", "status": "x", "framework": "x", "user": "ada"}
        self.assertEqual(runs.attributes("f", own, text=text, status="done"), {**own, "status": "done", "framework": "f"})


class Connections(ServerTest):
    def test_the_server_takes_every_segment_at_every_place(self) -> None:
        prefix = self.name() + "/"
        names = [prefix + "/".join([case["segment"]] * 3) for case in NAMES["segments"] + NAMES["shortened"]]
        for name in names:
            self.client.stream(name).append(name)
        self.assertCountEqual(self.client.list(prefix), names)

    def test_each_kind_of_client_serves_threads_and_several_event_loops(self) -> None:
        clients: list[runs.Client] = [self.server.url, self.client, AsyncUrsula(self.server.url)]
        for client in clients:
            connection, name = runs.Connection(client), self.name()
            stream = connection.client.stream(name)
            connection.call(stream.append(0))
            for number in (1, 2):
                asyncio.run(connection.run(stream.append(number)))
            self.assertEqual(data_of(self.client.stream(name).read()), [0, 1, 2])
            connection.call(connection.client.close())

    def test_a_client_for_asyncio_stays_usable_in_its_own_event_loop(self) -> None:
        name = self.name()

        async def write() -> None:
            async with AsyncUrsula(self.server.url) as client:
                connection = runs.Connection(client)
                for number in range(20):
                    await asyncio.gather(client.stream(name).append(number), connection.run(connection.client.stream(name).append(number)))
                connection.call(connection.client.close())

        # In this mode, an event loop refuses calls from other threads.
        asyncio.run(write(), debug=True)
        self.assertEqual(data_of(self.client.stream(name).read()), sorted([*range(20)] * 2))
