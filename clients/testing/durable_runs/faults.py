"""Every run of the guide ends rightly while its workers are killed, frozen and redeployed."""

import asyncio
import random
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from .checker import Run, check_all
from .driver import PLANS, User, connect
from .fleet import FAULTS, Fleet
from .project import LANGUAGES, Buttons, Project, Settings

RUN_SECONDS_MAX = 300


@dataclass(frozen=True)
class Load:
    runs: int
    seconds: int
    concurrency: int
    """Further runs wait, so a slow machine takes longer instead of losing all leases."""
    seed: int


async def test(folder: Path, settings: Settings, load: Load) -> None:
    plans = [list(PLANS)[number % len(PLANS)] for number in range(load.runs)]
    random.Random(load.seed).shuffle(plans)
    runs = [Run(f"runs/{number}-{plan}", plan) for number, plan in enumerate(plans)]
    async with Project(folder, settings.url) as project, connect(settings) as client:
        project.replace_app(settings)
        await client.create_bucket()
        buttons = [Buttons(project, await project.start(language, "press")) for language in LANGUAGES]
        fleet = Fleet(project, settings, load.seed)
        permits = asyncio.Semaphore(load.concurrency)

        async def play(number: int, run: Run) -> None:
            await asyncio.sleep(load.seconds * number / load.runs)
            async with permits:
                if run is runs[-1]:
                    # Faults seek busy workers, so they would use up all attempts of the last few runs.
                    fleet.has_faults = False
                user = User(run, client, buttons[number % len(buttons)], settings)
                try:
                    await asyncio.wait_for(user.play(project), RUN_SECONDS_MAX)
                except TimeoutError:
                    history = [event.data for event in run.events]
                    raise AssertionError(f"{run.name} has not ended: {history}") from None

        async def play_all() -> None:
            await asyncio.gather(*(play(number, run) for number, run in enumerate(runs)))
            fleet.is_needed = False

        await asyncio.gather(play_all(), fleet.run())
    counts = check_all(runs, folder, fleet.freezes, settings)
    counts.update(fleet.faults)
    for name, number in sorted(counts.items()):
        print(f"{number:7} {name}")
    check_coverage(counts)


def check_coverage(counts: Counter[str]) -> None:
    needed = [f"{plan}: {status}" for plan, status in PLANS.items() if status]
    needed += [f"{fault} {language}" for fault in FAULTS for language in LANGUAGES]
    needed.append("interrupted calls")
    missing = [name for name in needed if not counts[name]]
    assert not missing, f"the test was too short or too slow for {missing}"
