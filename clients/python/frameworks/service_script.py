"""What the models and the tools of the traced web service do, in any framework."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

MODEL = "scripted"
INPUT_TOKENS = 100
OUTPUT_TOKENS = 10
ANSWER = "That is all I know."
EXPERT_QUESTION = "What does an expert say?"
CITIES = ["Oslo", "Rome", "Lima", "Bern"]
OUTAGE = "outage"

is_waiting = asyncio.Event()
is_approved = asyncio.Event()
has_forecast: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)


class Call(NamedTuple):
    id: str
    tool: str
    arguments: dict[str, object]


@dataclass
class Chat:
    """The body of a request. Each step is the tool that the model calls next, or an `OUTAGE` of the model."""

    question: str
    steps: list[str] = field(default_factory=list)
    user: str = "ada"
    context: str = "Be brief."
    photos_base64: list[str] = field(default_factory=list)
    # How Pydantic AI runs the agent.
    method: str = "iter"

    def calls(self, turn: int) -> list[Call]:
        """What the model calls after so many replies of its own. Without calls, it answers."""
        if turn == len(self.steps):
            return []
        step = self.steps[turn]
        if step == OUTAGE:
            raise ConnectionError("the model is overloaded")
        if step == "weather":
            return [Call(f"call_{city}", step, {"city": city}) for city in CITIES]
        if step == "approved_expert":
            return [Call(f"call_{turn}", "expert", {"needs_approval": True})]
        return [Call(f"call_{turn}", step, {})]


async def wait_for_later_cities(city: str) -> None:
    """Reverses the order of parallel calls."""
    for later in CITIES[CITIES.index(city) + 1 :]:
        await has_forecast[later].wait()


async def weather(city: str) -> str:
    """Gives the forecast."""
    await wait_for_later_cities(city)
    has_forecast[city].set()
    return f"It rains in {city}"


async def parcel() -> str:
    """Finds the parcel."""
    return "in Vienna"


async def orders() -> str:
    """Crashes."""
    raise ConnectionError("the database refused the connection")


async def approval() -> str:
    """Waits for the test."""
    is_waiting.set()
    await is_approved.wait()
    is_approved.clear()
    return "approved"
