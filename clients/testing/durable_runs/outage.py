"""An outage of all nodes and gateways marks no living writer or run as failed. A killed writer is marked afterwards."""

import asyncio
import contextlib
import time
from asyncio.subprocess import Process
from functools import partial
from pathlib import Path

from launcher import Launcher
from ursula_client import AsyncUrsula, NotFoundError
from workers.waiting import same, until

from .checker import Run, check_all
from .driver import User, connect
from .project import LANGUAGES, Buttons, Project, Settings

# That of `programs/writer`.
ABANDON_SECONDS = 30
PATIENCE_SECONDS = 180


class Side:
    """The writers, the worker and the runs of one language, in a bucket of their own."""

    def __init__(self, language: str, project: Project, client: AsyncUrsula, settings: Settings) -> None:
        self._language = language
        self._project = project
        self._client = client
        self._settings = settings
        self._writers: dict[str, Process] = {}
        self._users: dict[str, User] = {}
        self._watchers: list[asyncio.Task[None]] = []
        self._endless = project.folder / "runs/streaming.endless"

    async def prepare(self) -> None:
        self._project.replace_app(self._settings)
        await self._client.create_bucket()
        for kind in ("quiet", "busy", "killed"):
            self._writers[kind] = await self._project.start(self._language, "writer", kind)
            await until(f"the timer of the {kind} writer", partial(self._has_timer, kind))
        self._worker = await self._project.start(self._language, "worker")
        buttons = Buttons(self._project, await self._project.start(self._language, "press"))
        self._endless.touch()
        for state in ("streaming", "waiting", "sleeping"):
            user = User(Run(f"runs/{state}", "approve"), self._client, buttons, self._settings)
            self._users[state] = user
            await user.press("start")
            self._watchers.append(asyncio.create_task(user.watch()))
            await user.until_event("TEXT_MESSAGE_CHUNK" if state == "streaming" else "asked")
        await self._users["sleeping"].press("approve")
        await self._users["sleeping"].until_asleep()

    async def _has_timer(self, kind: str) -> bool:
        self._project.check_alive(self._writers[kind])
        with contextlib.suppress(NotFoundError):
            pending = await self._client.stream(kind).timers()
            return bool(pending.timers)
        return False

    def kill_writer(self) -> None:
        self._writers.pop("killed").kill()

    async def check(self) -> None:
        for program in (self._worker, *self._writers.values()):
            self._project.check_alive(program)
        await asyncio.gather(self._check_runs(), self._check_writers())

    async def _check_runs(self) -> None:
        self._endless.unlink()
        for state in ("waiting", "streaming"):
            await self._users[state].until_event("asked")
            await self._users[state].press("approve")
        await asyncio.gather(*self._watchers)
        runs = [user.run for user in self._users.values()]
        check_all(runs, self._project.folder, [], self._settings)
        same("the endings", {run.status for run in runs}, {"done"})

    async def _check_writers(self) -> None:
        began = time.monotonic()
        killed = self._client.stream("killed")
        async for event in killed.follow():
            if event.data == {"type": "abandoned"}:
                break
        print(f"{self._language}: the killed writer is marked {time.monotonic() - began:.0f} s after the outage")
        same("the killed writer", (await killed.attributes()).data, {"status": "failed", "error": "abandoned"})
        # The timer of a living writer that has stopped renewing would fire in this time, also in another group.
        await asyncio.sleep(ABANDON_SECONDS)
        (self._project.folder / "finish").touch()
        for kind, writer in self._writers.items():
            count = int(await self._project.output(writer))
            stream = self._client.stream(kind)
            name = f"the {kind} writer in {self._language}"
            same(f"the attributes of {name}", (await stream.attributes()).data, {"status": "running"})
            same(f"the events of {name}", [event.data async for event in stream.read()], list(range(count)))
            print(f"{self._language}: the {kind} writer is not marked, and has stored {count} of {count} events")


async def test(folder: Path, seconds: float) -> None:
    async with contextlib.AsyncExitStack() as stack:
        launcher = stack.enter_context(Launcher(folder=folder))
        cluster = launcher.cluster("--groups=3", "--cores=1", gateways=2)

        sides = []
        for language, gateway in zip(LANGUAGES, cluster.gateways):
            url = gateway.url
            settings = Settings(url, language, approval_seconds=86_400, sleep_seconds=20, lease_seconds=30, attempts=10)
            project = await stack.enter_async_context(Project(folder / language, url))
            client = await stack.enter_async_context(connect(settings))
            sides.append(Side(language, project, client, settings))
        await asyncio.wait_for(asyncio.gather(*(side.prepare() for side in sides)), PATIENCE_SECONDS)

        cluster.kill()
        for side in sides:
            side.kill_writer()
        print(f"all servers are down for {seconds:g} s", flush=True)
        await asyncio.sleep(seconds)

        await asyncio.to_thread(cluster.start)
        await asyncio.wait_for(asyncio.gather(*(side.check() for side in sides)), PATIENCE_SECONDS)
