"""The applications of the guide to FastAPI under uvicorn, with pages that reload and close, and with a shutdown."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import unittest
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from typing import Any
from uuid import uuid4

import httpx
from harness import BLOCK, HERE, PATIENCE_SECONDS, ROOT, FrameworkTest, data_of, eventually

from tests.test_timers import ids
from ursula_client import Stream

QUESTION = {"question": "one two three four"}
TEXTS = [{"type": "text", "text": f"{word} "} for word in QUESTION["question"].split()]
DONE, STOPPED = {"type": "done"}, {"type": "stopped"}


def events_of(response: httpx.Response) -> Iterator[tuple[str, Any]]:
    """The id and the data of each server-sent event."""
    fields: dict[str, str] = {}
    for line in response.iter_lines():
        name, _, value = line.partition(": ")
        fields[name] = value
        if not line and "data" in fields:
            yield fields["id"], json.loads(fields.pop("data"))


class Guide(unittest.TestCase):
    def test_the_blocks_are_the_tested_files(self) -> None:
        blocks = BLOCK.findall((ROOT / "docs/guides/fastapi.md").read_text(encoding="utf-8"))
        files = [file.read_text(encoding="utf-8") for file in (HERE / "fastapi_guide").glob("*.*")]
        self.assertCountEqual([text for language, text in blocks if language != "sh"], files)


class ApplicationTest(FrameworkTest):
    module: str

    def setUp(self) -> None:
        super().setUp()
        # Its metrics count only the readers of this test.
        self.server = self.own_server()
        self.client = self.connect(self.server.url)

    def serve(self, shutdown_seconds: float = PATIENCE_SECONDS) -> None:
        self.slow = self.proxy()
        self.slow.script({"fault": "delay", "delay_ms": 40, "times": 100_000})
        self.process = self.child("fastapi_server.py", self.module, f"{shutdown_seconds:.0f}", env={"URSULA_URL": self.slow.url})
        self.url = self.process.wait_for("listens on")
        self.http = httpx.Client(base_url=self.url, headers={"Connection": "close"}, timeout=PATIENCE_SECONDS)
        self.addCleanup(self.http.close)
        self.idle = self.busy()

    def busy(self) -> Any:
        return self.http.get("/test/busy").json()

    def readers(self) -> int:
        metrics = httpx.get(f"http://{self.server.operations}/metrics").text
        return sum(map(int, re.findall(r"^ursula_gateway_tail_readers (\d+)$", metrics, re.MULTILINE)))

    def allow(self, words: int) -> None:
        self.http.post("/test/words", params={"count": words}).raise_for_status()

    def new_answer(self) -> Stream:
        return self.client.stream(f"answers/{uuid4()}")

    def ask(self) -> Stream:
        id = self.http.post("/answers", params=QUESTION).raise_for_status().json()
        return self.client.stream(f"answers/{id}")

    @contextmanager
    def page(self, stream: Stream, last_id: str | None = None) -> Iterator[Iterator[tuple[str, Any]]]:
        with self.http.stream("GET", f"/{stream.name}", headers={"Last-Event-ID": last_id} if last_id else {}) as response:
            yield events_of(response.raise_for_status())

    def assert_has_ended(self, stream: Stream, messages: list[Any]) -> None:
        eventually(lambda: stream.info().is_closed)
        self.assertEqual(data_of(stream.read()), messages)

    def assert_nothing_stays(self) -> None:
        eventually(lambda: self.readers() == 0)
        eventually(lambda: self.busy() == self.idle)
        self.assertEqual(self.process.errors(), "")

    def test_a_browser_shows_the_answer_through_a_reload_and_a_closed_page(self) -> None:
        self.serve()
        command = ["node", str(HERE / "fastapi_page.mjs"), self.url]
        done = subprocess.run(command, capture_output=True, text=True, timeout=3 * PATIENCE_SECONDS, check=False)

        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(json.loads(done.stdout), ["one two ", "one two three ", "one two three four five ", "done"])
        self.assert_nothing_stays()

    def test_a_page_continues_after_its_last_event_also_at_another_process(self) -> None:
        self.serve()
        stream, writing = self.ask(), self.http
        self.allow(2)
        with self.page(stream) as events:
            first = list(islice(events, 2))

        self.allow(1)
        self.serve()
        with self.page(stream, last_id=first[-1][0]) as events:
            writing.post("/test/words", params={"count": 1})
            rest = list(events)

        self.assertEqual([data for _, data in first + rest], [*TEXTS, DONE])
        self.assert_nothing_stays()

    def test_an_answer_is_completed_after_its_page_has_closed(self) -> None:
        self.serve()
        stream = self.ask()
        self.allow(1)
        with self.page(stream) as events:
            next(events)
            eventually(lambda: self.readers() == 1)

        # The stream is silent, so no event ends the route.
        eventually(lambda: self.readers() == 0)
        self.allow(3)
        self.assert_has_ended(stream, [*TEXTS, DONE])
        self.assert_nothing_stays()

    def test_pages_that_close_in_a_flood_of_events_leave_nothing(self) -> None:
        self.serve()
        stream = self.new_answer()
        stream.append_many(TEXTS * 5000)
        for _ in range(5):
            with self.page(stream) as events:
                next(events)

        self.assert_nothing_stays()

    def test_a_page_that_waits_for_a_missing_answer_leaves_nothing(self) -> None:
        self.serve()
        with self.page(self.new_answer()):
            eventually(lambda: self.slow.report()["requests"])

        self.assert_nothing_stays()

    def test_a_draft_that_is_read_to_its_end_is_done(self) -> None:
        self.serve()
        self.allow(4)
        stream = self.new_answer()
        response = self.http.put(f"/{stream.name}", params=QUESTION)

        self.assertEqual(response.text, "one two three four ")
        self.assert_has_ended(stream, [*TEXTS, DONE])
        self.assert_nothing_stays()

    def close_draft(self) -> Stream:
        """Closes the page after two words."""
        self.serve()
        self.allow(2)
        stream = self.new_answer()
        with self.http.stream("PUT", f"/{stream.name}", params=QUESTION) as response:
            text, pieces = "", response.iter_text()
            while text != "one two ":
                text += next(pieces)
        return stream

    def begin_shutdown(self, seconds: float, words: int) -> Stream:
        """Sends SIGTERM after the first word. The model yields so many in all."""
        self.serve(seconds)
        stream = self.ask()
        self.allow(words)
        eventually(lambda: list(stream.read()))
        self.process.process.send_signal(signal.SIGTERM)
        return stream

    def test_a_shutdown_waits_for_an_answer(self) -> None:
        stream = self.begin_shutdown(PATIENCE_SECONDS, words=4)
        self.process.finish(-signal.SIGTERM)
        self.assertEqual((data_of(stream.read()), stream.info().is_closed), ([*TEXTS, DONE], True))


class Async(ApplicationTest):
    module = "app"

    def test_a_draft_stops_with_its_page(self) -> None:
        self.assert_has_ended(self.close_draft(), [*TEXTS[:2], STOPPED])
        self.assert_nothing_stays()

    def test_a_shutdown_stops_an_answer_that_takes_too_long(self) -> None:
        stream = self.begin_shutdown(1, words=1)
        self.process.finish(-signal.SIGTERM)
        self.assertEqual((data_of(stream.read()), stream.info().is_closed), ([TEXTS[0], STOPPED], True))


class Blocking(ApplicationTest):
    module = "blocking"

    def test_a_draft_stops_with_the_next_word_after_its_page(self) -> None:
        stream = self.close_draft()
        self.allow(1)

        eventually(lambda: stream.info().is_closed)
        # Starlette may have seen the end of the page before it has asked for the third word.
        self.assertIn(data_of(stream.read()), ([*TEXTS[:2], STOPPED], [*TEXTS[:3], STOPPED]))
        self.assert_nothing_stays()

    def test_a_shutdown_leaves_an_answer_that_takes_too_long_to_its_timer(self) -> None:
        stream = self.begin_shutdown(1, words=1)
        self.process.finish(-signal.SIGTERM)
        self.assertEqual((data_of(stream.read()), ids(stream)), ([TEXTS[0]], ["alive"]))


# Only its subclasses have an application.
del ApplicationTest
