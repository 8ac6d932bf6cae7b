"""Starts the long poll of a worker again after evidence of a dead gateway. Its own silence proves nothing."""

from __future__ import annotations

import asyncio
from time import monotonic

from ..connection import Transfer
from .policy import Policy
from .request import Outcome, Send


def is_long_poll(method: str, target: str) -> bool:
    return method == "POST" and "/__ds/subscriptions/" in target and target.endswith("/wait")


async def long_poll(policy: Policy, send: Send) -> Outcome:
    while True:
        # The evidence has retired the connections from before.
        transfer = Transfer()
        outcome = await until_evidence(policy, send, transfer)
        if outcome.status or not transfer.is_aborted:
            return outcome


async def until_evidence(policy: Policy, send: Send, transfer: Transfer) -> Outcome:
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle | None = None
    # One dead gateway gives evidence many times, so each attempt lasts for the hedge delay at least.
    earliest = loop.time() + policy.delay(monotonic())

    def abort_soon() -> None:
        nonlocal timer
        if loop is asyncio.get_running_loop():
            timer = loop.call_at(earliest, transfer.abort)

    policy.on_evidence.add(abort_soon)
    try:
        return await send(transfer)
    finally:
        policy.on_evidence.discard(abort_soon)
        if timer:
            timer.cancel()
