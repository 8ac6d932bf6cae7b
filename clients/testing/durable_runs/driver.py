"""Plays the user of a run: starts it, follows it, and presses its buttons."""

import asyncio
import random
from pathlib import Path

from ursula_client import AsyncUrsula, Event
from workers.waiting import same, until

from .checker import Run, Sample, milestone_of
from .project import Buttons, Project, Settings

# The plans, with the status that each aims at. A slow machine can miss a time limit, so the checker decides by the
# buttons that the server has accepted.
PLANS = {
    "approve": "done",
    "ignore": "expired",
    "approve-at-limit": None,
    "flaky": "done",
    "broken": "failed",
    "stop-streaming": "stopped",
    "stop-waiting": "stopped",
    "stop-sleeping": "stopped",
}
# The files beside which `programs/app` behaves differently.
MARKERS = {"flaky": "flaky", "broken": "broken", "stop-streaming": "endless"}


def connect(settings: Settings) -> AsyncUrsula:
    file = settings.token_file
    token = (lambda: Path(file).read_text().strip()) if file else None
    return AsyncUrsula(settings.url, bucket=settings.bucket, token=token, retry_seconds=3600)


class User:
    def __init__(self, run: Run, client: AsyncUrsula, buttons: Buttons, settings: Settings) -> None:
        self.run = run
        self.stream = client.stream(run.name)
        self._buttons = buttons
        self._settings = settings

    async def play(self, project: Project) -> None:
        if marker := MARKERS.get(self.run.plan):
            (project.folder / f"{self.run.name}.{marker}").touch()
        await self.press("start")
        await asyncio.gather(self.watch(), self._act())

    async def watch(self) -> None:
        """Returns when the stream is closed."""
        async for event in self.stream.follow():
            self.run.events.append(event)
            if milestone_of(event):
                await self._sample(event)

    async def press(self, button: str) -> None:
        if await self._buttons.press(button, self.run.name):
            self.run.accepted.add(button)

    async def until_event(self, kind: str) -> None:
        """Also returns if the run ends without it. The caller limits the time."""
        kinds = (kind, "RUN_FINISHED")
        await until(kind, lambda: any(event.data["type"] in kinds for event in self.run.events), float("inf"))

    async def until_asleep(self) -> None:
        async def has_slept() -> bool:
            pending = await self.stream.timers()
            is_over = self.run.find("woke") or self.run.find("RUN_FINISHED")
            return bool(is_over) or any(timer.id == "sleep" for timer in pending.timers)

        await until("the sleep", has_slept, float("inf"))

    async def _sample(self, event: Event) -> None:
        attributes = await self.stream.attributes()
        error = "step send failed" if attributes.data["status"] == "failed" else None
        same(f"the error of {self.run.name}", attributes.data.get("error"), error)
        info = await self.stream.info()
        self.run.samples.append(Sample(event.next, attributes.data["status"], info.tail))

    async def _act(self) -> None:
        await self.until_event("TEXT_MESSAGE_CHUNK" if self.run.plan == "stop-streaming" else "asked")
        match self.run.plan:
            case "approve" | "flaky" | "broken":
                await self.press("approve")
            case "approve-at-limit":
                # The limit begins when a worker has seen `asked`.
                delay = random.Random(self.run.name).uniform(-0.2, 0.6)
                await asyncio.sleep(self._settings.approval_seconds + delay)
                await self.press("approve")
            case "stop-streaming":
                assert not await self._buttons.press("approve", self.run.name), "an unfinished draft was approved"
                await self.press("stop")
            case "stop-waiting":
                await self.press("stop")
            case "stop-sleeping":
                await self.press("approve")
                await self.until_asleep()
                await self.press("stop")
        if self.run.plan == "approve":
            # A double click.
            await self.press("approve")
