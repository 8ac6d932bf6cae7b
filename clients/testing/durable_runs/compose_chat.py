"""The chat of the guide on compose.yaml, with limits of memory, TLS, erasures and the loss of a zone."""

import asyncio
import itertools
import json
import random
import subprocess
import time
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from ursula_client import AsyncUrsula, UnavailableError
from workers.waiting import same, until

from . import zone
from .backend import RUNS_BUCKET, Backend
from .chat import User, check_coverage
from .chat_checker import Chat, check_all
from .deployment import LEASE_SECONDS, REST_SECONDS, URL, Deployment, judge, start_lasting_programs, together
from .fleet import Fleet
from .monitor import query
from .project import LANGUAGES, Buttons, Project, Settings

FAULTS = ("kill", "redeploy")
THINK_SECONDS = (2, 8)
# How long a user who erases chats keeps one.
CHAT_SECONDS = (120, 480)
NODES = ("storage-node-1", "storage-node-2", "storage-node-3")
GATEWAYS = ("gateway-1", "gateway-2")
# 250,000 appends of another tenant, with twice the bytes of a hot buffer.
FILL = "append --root /filler --create-bucket --streams 1000 --lines 250 --connections 2 --bytes 128 --stop-after 1000"
RECENT_CHANGES_MAX = 8 * 16_384


@dataclass(frozen=True)
class Load:
    seconds: int
    users: int
    seed: int


class Application:
    """Half of the users keep one chat. The others erase theirs after some minutes, and begin another."""

    def __init__(self, project: Project, backend: Backend, settings: Settings, load: Load) -> None:
        assert settings.ca_file
        self._project = project
        self._load = load

        connect = partial(AsyncUrsula, URL, bucket=RUNS_BUCKET, tls=settings.ca_file)
        self._reader = connect(token=partial(backend.token, "follow"))
        self._operator = connect(token=partial(backend.token, "operator"))
        self._eraser = connect(token=partial(backend.token, "eraser"))

        self._fleet = Fleet(project, settings, load.seed, REST_SECONDS, FAULTS)
        self._chats: list[Chat] = []
        # The id of the erasure of each erased chat.
        self._erasures: dict[str, str] = {}
        self._endings: list[float] = []

    async def run(self) -> None:
        await self._operator.create_bucket()
        self._programs = await start_lasting_programs(self._project, "worker", "press")

        self._deployment = Deployment(self._project, self._programs, self._load.seconds)
        await together(
            self._play_all(),
            self._deployment.run(self._fleet, self._progress),
            self._keep_buffers_full(),
        )

    async def judge(self) -> None:
        await judge(
            {
                "the servers have limits of memory": check_limits,
                "every turn has ended rightly": self._check_turns,
                "turns have ended all the time": lambda: self._deployment.check_progress(self._endings),
                "each erasure is done, and has removed only its chat": self._check_erasures,
                "only the lost zone has restarted": self._deployment.check_restarts,
                "memory is level": self._deployment.memory.check,
                "no alert remains": self._deployment.check_alerts,
            }
        )

    async def _play_all(self) -> None:
        buttons = [Buttons(self._project, self._programs[f"press {language}"]) for language in LANGUAGES]
        end = self._deployment.began + self._load.seconds

        async def play(number: int) -> None:
            chance = random.Random(f"{self._load.seed} {number}")
            erases = number // len(buttons) % 2 == 1
            for count in itertools.count():
                chat = Chat(f"chats/tenant-{number % 3}/{number}-{count}")
                chat_end = min(end, time.time() + chance.uniform(*CHAT_SECONDS)) if erases else end
                await self._play(chat, buttons[number % len(buttons)], chat_end)
                if time.time() >= end:
                    break

                await self._erase(chat)

            # Faults seek busy workers, so they would use up all attempts of the last few turns.
            self._fleet.has_faults = False

        await together(*map(play, range(self._load.users)))
        self._fleet.is_needed = False

    async def _play(self, chat: Chat, buttons: Buttons, end: float) -> None:
        self._chats.append(chat)
        user = User(chat, self._reader, buttons, self._load.seed, THINK_SECONDS)

        async with asyncio.TaskGroup() as group:
            watching = group.create_task(user.watch())
            # Some chats have a turn that uses up its attempts, which takes long.
            if len(self._chats) % 10 == 0:
                await user.ask_in_vain()
            await user.play_until(lambda: time.time() >= end)
            watching.cancel()

    async def _erase(self, chat: Chat) -> None:
        await self._read_again(chat)

        erasure = await self._eraser.erase(chat.name)
        self._erasures[chat.name] = erasure.id

    async def _read_again(self, chat: Chat) -> None:
        """Replaces the events of the live reader by the stored ones, which also have what was written too late."""
        stored = [event async for event in self._reader.stream(chat.name).read()]
        events = [event.data for event in stored]
        same(f"the events that the live reader of {chat.name} has got", chat.events, events[: len(chat.events)])
        chat.events = events

        for event in stored:
            if event.time and event.data["type"] == "RUN_FINISHED":
                self._endings.append(event.time.timestamp())

    async def _keep_buffers_full(self) -> None:
        """The chats alone take longer than this test to fill the buffers of a node, which would look like a leak."""
        await until("a turn to end", lambda: any(chat.count("RUN_FINISHED") for chat in self._chats))
        await fill_buffers()

        await self._deployment.zone_is_back.wait()
        await fill_buffers()

    async def _progress(self) -> str:
        ended = sum(chat.count("RUN_FINISHED") for chat in self._chats)
        return f"{ended} turns have ended, {len(self._erasures)} chats are erased"

    def _remaining(self) -> list[Chat]:
        return [chat for chat in self._chats if chat.name not in self._erasures]

    async def _check_turns(self) -> None:
        for chat in self._remaining():
            await self._read_again(chat)

        counts = check_all(self._chats, self._project.folder, has_freezes=False)
        counts.update(self._fleet.faults)
        for name, number in sorted(counts.items()):
            print(f"{number:7} {name}")
        check_coverage(counts, FAULTS)

    async def _check_erasures(self) -> None:
        assert self._erasures, "the test was too short for an erasure"
        for id in self._erasures.values():
            await self._until_done(id)
        print(f"{len(self._erasures)} of {len(self._chats)} chats are erased")

        remaining = sorted(chat.name for chat in self._remaining())
        same("the chats", [name async for name in self._reader.list("chats/")], remaining)

        # The log is not compressed. It must have questions of the other chats, or this search would prove nothing.
        erased = [chat for chat in self._chats if chat.name in self._erasures]
        for node in NODES:
            same(f"files of {node} with erased questions", await files_with(node, questions_of(erased)), [])
            assert await files_with(node, questions_of(self._remaining())), f"the search finds nothing in {node}"

    async def _until_done(self, id: str) -> None:
        erasure = await self._eraser.erasure(id)
        if erasure.is_done:
            return

        seconds = erasure.deadline.timestamp() - time.time()
        assert seconds > 0, f"the erasure {id} has missed its deadline"

        try:
            await self._eraser.wait_for_erasure(id, timeout=seconds)
        except UnavailableError as error:
            raise AssertionError(error) from error


def questions_of(chats: list[Chat]) -> list[str]:
    return [data["content"] for chat in chats for data in chat.events if data["type"] == "question"]


async def inspect(service: str) -> dict[str, Any]:
    [container] = json.loads(await zone.docker("inspect", await zone.container_of(service)))
    return container


async def files_with(node: str, texts: list[str]) -> list[str]:
    """The files in the volume of a storage node that contain one of the texts."""
    mounts = (await inspect(node))["Mounts"]
    [volume] = [mount["Source"] for mount in mounts if mount["Destination"] == "/var/lib/ursula"]

    # A file may be deleted during the search, so errors are left out.
    command = ["grep", "--recursive", "--files-with-matches", "--no-messages", "--fixed-strings", "--file=-", volume]
    search = await asyncio.create_subprocess_exec(*command, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE)
    found, _ = await search.communicate("\n".join(texts).encode())
    return found.decode().splitlines()


async def fill_buffers() -> None:
    """The command takes its access token and the authority from the variables that `tests/compose` has set."""
    command = ["prebuilt/ursula", "bench", *FILL.split(), "--url", URL, "--warmup", "0s", "--duration", "120s"]
    await asyncio.to_thread(subprocess.run, command, check=True, stdout=subprocess.DEVNULL)

    async def are_full() -> bool:
        changes = await query("sum by (instance) (ursula_node_recent_changes)")
        hot = await query("sum by (instance) (ursula_node_hot_used_bytes) / sum by (instance) (ursula_node_hot_budget_bytes)")
        return all(changes.get(node, 0) >= RECENT_CHANGES_MAX and hot.get(node, 0) > 0.9 for node in NODES)

    await until("the buffers to be full", are_full)


async def check_limits() -> None:
    for service in (*NODES, *GATEWAYS):
        limit = (await inspect(service))["HostConfig"]["Memory"]
        assert limit, f"{service} has none"


async def test(folder: Path, ca_file: Path, key_file: Path, load: Load) -> None:
    backend = Backend(key_file, "chats")
    with backend.serve() as token_url:
        settings = Settings(URL, RUNS_BUCKET, token_url=token_url, ca_file=str(ca_file), lease_seconds=LEASE_SECONDS)
        async with Project(folder, URL, "chat") as project:
            project.replace_app(settings, "chat_app")
            application = Application(project, backend, settings, load)
            await application.run()
            await application.judge()
