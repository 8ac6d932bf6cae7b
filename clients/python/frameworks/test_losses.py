"""A program whose integration has lost something does not exit with 0, unless a flush has told it."""

from __future__ import annotations

from harness import FrameworkTest, refusal

TRACE = """
    import contextlib, sys
    from agents import set_trace_processors, trace
    from ursula_client import UrsulaError
    from ursula_client.openai_agents import UrsulaTracingProcessor

    url, prefix, ending = sys.argv[1:]
    processor = UrsulaTracingProcessor(url, prefix=prefix)
    set_trace_processors([processor])
    with trace("refused"):
        pass
    if ending == "flush":
        with contextlib.suppress(UrsulaError):
            processor.force_flush()
"""
TRANSCRIPT = """
    import asyncio, contextlib, sys
    from ursula_client import UrsulaError
    from ursula_client.claude import UrsulaSessionStore

    url, prefix, ending = sys.argv[1:]
    store = UrsulaSessionStore(url, prefix=prefix)
    key = {"project_key": "p", "session_id": "s"}

    # The SDK swallows the error, too.
    with contextlib.suppress(UrsulaError):
        asyncio.run(store.append(key, [{"type": "user", "uuid": "1"}]))
    with contextlib.suppress(UrsulaError):
        if ending == "flush":
            asyncio.run(store.flush())
        if ending == "append":
            asyncio.run(store.append(key, [{"type": "user", "uuid": "2"}]))
"""


class Losses(FrameworkTest):
    def check_status(self, program: str, refusals: int, ending: str, status: int) -> None:
        proxy = self.proxy()
        proxy.script({**refusal(403, "forbidden"), "method": "POST", "times": refusals})
        process = self.python(program, proxy.url, f"{self.name()}/", ending)
        _, errors = self.output_of(process)
        self.assertEqual(process.returncode, status, errors)

    def test_a_lost_trace(self) -> None:
        self.check_status(TRACE, 100, "nothing", 120)
        self.check_status(TRACE, 100, "flush", 0)

    def test_entries_of_a_transcript_that_still_wait(self) -> None:
        self.check_status(TRANSCRIPT, 1, "nothing", 120)
        self.check_status(TRANSCRIPT, 1, "append", 0)
        self.check_status(TRANSCRIPT, 100, "flush", 0)
