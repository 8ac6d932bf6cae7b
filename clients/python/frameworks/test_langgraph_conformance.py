"""LangGraph's own suite for checkpointers, with all optional capabilities."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from typing import Any
from unittest import mock

from harness import FrameworkTest
from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.checkpoint.conformance.capabilities import Capability

from ursula_client.langgraph import UrsulaSaver


class ConformanceTest(FrameworkTest):
    def conform(self, **options: Any) -> None:
        @checkpointer_test(name="UrsulaSaver")
        async def saver() -> AsyncGenerator[UrsulaSaver, None]:
            yield UrsulaSaver(self.server.url, prefix=f"{self.name()}/", **options)

        results = asyncio.run(validate(saver)).results
        self.assertEqual([failure for result in results.values() for failure in result.failures], [])
        self.assertEqual({name: result.passed for name, result in results.items()}, {capability.value: True for capability in Capability})
        self.assertGreaterEqual(sum(result.tests_passed for result in results.values()), 81)

    def test_passes_with_all_capabilities(self) -> None:
        self.conform()

    def test_passes_without_a_cache_and_with_frequent_snapshots(self) -> None:
        with mock.patch("ursula_client.integrations.langgraph.thread.SNAPSHOT_AFTER_BYTES", 0):
            self.conform(cache_bytes=0)
