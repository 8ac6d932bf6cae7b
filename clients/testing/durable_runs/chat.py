"""The chat of the guide ends each turn once and in order while its workers are killed and redeployed."""

import asyncio
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ursula_client import AsyncUrsula
from workers.waiting import until

from .chat_checker import INPUTS, Chat, check_all
from .driver import connect
from .fleet import FAULTS, Fleet
from .project import LANGUAGES, Buttons, Project, Settings

TURN_SECONDS_MAX = 180


@dataclass(frozen=True)
class Load:
    turns: int
    chats: int
    has_freezes: bool
    seed: int


async def test(folder: Path, settings: Settings, load: Load) -> None:
    chats = [Chat(f"chats/tenant-{number % 3}/{number}") for number in range(load.chats)]
    kinds = FAULTS if load.has_freezes else ("kill", "redeploy")

    async with Project(folder, settings.url, "chat") as project, connect(settings) as client:
        project.replace_app(settings, "chat_app")
        await client.create_bucket()
        buttons = [Buttons(project, await project.start(language, "press")) for language in LANGUAGES]
        users = [User(chat, client, buttons[number % len(buttons)], load.seed) for number, chat in enumerate(chats)]
        fleet = Fleet(project, settings, load.seed, kinds=kinds)

        async def play(number: int, user: User) -> None:
            # Some chats have a turn that uses up its attempts, which takes long.
            if number % 10 == 0:
                await user.ask_in_vain()
            await user.play_until(lambda: sum(chat.count(*INPUTS) for chat in chats) >= load.turns)
            # Faults seek busy workers, so they would use up all attempts of the last few turns.
            fleet.has_faults = False

        async def play_all() -> None:
            watching = [asyncio.create_task(user.watch()) for user in users]
            await asyncio.gather(*(play(number, user) for number, user in enumerate(users)))
            fleet.is_needed = False
            for task in watching:
                task.cancel()

        await asyncio.gather(play_all(), fleet.run())

        # All workers have ended, so these reads also have what was written too late.
        for chat in chats:
            chat.events = [event.data async for event in client.stream(chat.name).read()]

    counts = check_all(chats, folder, load.has_freezes)
    counts.update(fleet.faults)
    for name, number in sorted(counts.items()):
        print(f"{number:7} {name}")
    check_coverage(counts, kinds)


def check_coverage(counts: Counter[str], kinds: tuple[str, ...]) -> None:
    needed = [f"turns: {status}" for status in ("done", "waiting", "stopped", "failed")]
    needed += [f"{fault} {language}" for fault in (*kinds, "effects in") for language in LANGUAGES]
    needed += ["stopped during a step", "stopped before a step", "mails after a further question", "steps that a fault has repeated"]

    missing = [name for name in needed if not counts[name]]
    assert not missing, f"the test was too short or too slow for {missing}"


class User:
    """Presses the buttons of one chat."""

    def __init__(self, chat: Chat, client: AsyncUrsula, buttons: Buttons, seed: int, think_seconds: tuple[int, int] = (0, 0)) -> None:
        self._chat = chat
        self._stream = client.stream(chat.name)
        self._buttons = buttons
        self._chance = random.Random(f"{seed} {chat.name}")
        self._think_seconds = think_seconds

    async def watch(self) -> None:
        async for event in self._stream.follow():
            self._chat.events.append(event.data)

    async def play_until(self, is_enough: Callable[[], bool]) -> None:
        plans = [self._ask_several, self._approve_after_a_question, self._stop_an_answer, self._stop_at_any_time, self._stop_a_mail]
        while not is_enough():
            await self._chance.choice(plans)()
            await self._until_ended()
            await asyncio.sleep(self._chance.uniform(*self._think_seconds))

    async def ask_in_vain(self) -> None:
        await self._ask("broken")
        await self._ask("plain")
        await self._until_ended()

    async def _ask_several(self) -> None:
        for _ in range(3):
            await self._ask(self._chance.choice(["plain", "plain", "flaky", "mail"]))

    async def _approve_after_a_question(self) -> None:
        draft = await self._ask("mail")
        await self._until_ended()
        await self._ask("plain")
        await self._approve(draft)

    async def _stop_an_answer(self) -> None:
        turn = await self._ask("endless")
        await self._until("a token", lambda: self._chat.find(type="TEXT_MESSAGE_CHUNK", turn=turn))
        await self._ask("plain")
        await self._buttons.press("stop", self._chat.name)
        await self._ask("plain")

    async def _stop_at_any_time(self) -> None:
        await self._ask(self._chance.choice(["plain", "broken", "mail"]))
        await asyncio.sleep(self._chance.uniform(0, 0.6))
        await self._buttons.press("stop", self._chat.name)

    async def _stop_a_mail(self) -> None:
        draft = await self._ask("mail")
        await self._until_ended()
        await self._approve(draft)
        await asyncio.sleep(self._chance.uniform(0, 0.2))
        await self._buttons.press("stop", self._chat.name)

    async def _ask(self, plan: str) -> str:
        """Returns the id of the turn."""
        question = f"{plan}-{self._chance.getrandbits(64):x}"
        await self._buttons.press("ask", self._chat.name, question)
        found = await self._until(question, lambda: self._chat.find(content=question))
        return found["turn"]

    async def _approve(self, draft: str) -> None:
        if self._chat.find(turn=draft, status="failed"):
            return

        if await self._buttons.press("approve", self._chat.name, draft):
            await self._until("the approval", lambda: self._chat.find(type="approved", draft=draft))
        else:
            # A crash has delayed the turn beyond the time limit.
            await self._until("the time limit", lambda: self._chat.find(type="expired", draft=draft))

        assert not await self._buttons.press("approve", self._chat.name, draft), "a second click was accepted"

    async def _until_ended(self) -> None:
        await self._until("the end of all turns", lambda: self._chat.count("RUN_FINISHED") >= self._chat.count(*INPUTS))

    async def _until(self, what: str, condition: Callable[[], object]) -> Any:
        return await until(f"{what} in {self._chat.name}", condition, TURN_SECONDS_MAX)
