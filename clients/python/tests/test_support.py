"""A wait that fails says why."""

from __future__ import annotations

import threading
from collections.abc import Callable
from unittest import mock

from . import support
from .support import ServerTest, eventually, in_background


class Waits(ServerTest):
    def test_a_failed_wait_has_its_last_error_and_the_log_of_the_server(self) -> None:
        never, stream = threading.Event(), self.stream()
        self.addCleanup(never.set)
        waits: dict[str, Callable[[], object]] = {
            f"last error: NotFoundError.*{stream.name}": lambda: eventually(stream.info),
            "the thread does not end": in_background(never.wait),
            "the program does not end": lambda: self.output_of(self.python("import time; time.sleep(600)")),
        }
        for reason, wait in waits.items():
            with (
                self.subTest(reason),
                mock.patch.object(support, "PATIENCE_SECONDS", 0),
                self.assertRaisesRegex(AssertionError, reason) as raised,
            ):
                wait()
            self.assertIn(f"{self.server.name} at {self.server.url}", str(raised.exception))
