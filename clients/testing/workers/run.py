"""Runs the scenarios for workers. The last lines of the output have the format of unittest."""

import argparse
import asyncio
import compileall
import importlib
import pkgutil
import sys
import time
import traceback
from pathlib import Path

sys.path[0] = str(Path(__file__).resolve().parents[1])
from launcher import ROOT, Launcher  # noqa: E402

from workers import scenarios  # noqa: E402
from workers.api import write_keys  # noqa: E402
from workers.program import COMMANDS  # noqa: E402
from workers.world import SCENARIOS, Scenario, World  # noqa: E402

SCENARIO_SECONDS_MAX = 300


async def passes(scenario: Scenario, world: World, permits: asyncio.Semaphore) -> bool:
    name = f"{world.library} {scenario.name}"
    async with permits:
        world.began = time.monotonic()
        try:
            async with world:
                await asyncio.wait_for(scenario.body(world), SCENARIO_SECONDS_MAX)
        except Exception as error:
            print(f"FAIL {name}: {error}", *world.trace, traceback.format_exc(), sep="\n", flush=True)
            return False
    print(f"ok   {name} ({time.monotonic() - world.began:.1f} s)", flush=True)
    return True


async def run(launcher: Launcher, chosen: list[tuple[Scenario, str]], jobs: int) -> list[bool]:
    # Otherwise each start of a Python program may compile the library again.
    compileall.compile_dir(ROOT / "clients/python/ursula_client", quiet=1)
    without_tokens = launcher.single(name="open")
    with_tokens = launcher.single("--token-keys", write_keys(launcher.folder), name="tokens")

    permits = asyncio.Semaphore(jobs)
    runs = []
    for number, (scenario, library) in enumerate(chosen):
        server = with_tokens if scenario.has_tokens else without_tokens
        token_file = launcher.folder / f"{number}.token" if scenario.has_tokens else None
        world = World(server.url, f"case-{number}", library, scenario.variant, token_file)
        runs.append(passes(scenario, world, permits))

    return await asyncio.gather(*runs)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("libraries", nargs="*", default=list(COMMANDS), help=", ".join(COMMANDS))
    parser.add_argument("-k", dest="words", action="append", help="only names with this word; repeatable")
    parser.add_argument("--jobs", type=int, default=10, help="scenarios at a time")
    arguments = parser.parse_args()
    if not set(arguments.libraries) <= set(COMMANDS) or arguments.jobs < 1:
        parser.error(f"the libraries are {', '.join(COMMANDS)}, and --jobs is at least 1")
    for module in pkgutil.iter_modules(scenarios.__path__):
        importlib.import_module(f"{scenarios.__name__}.{module.name}")
    named = [each for each in SCENARIOS if any(word in each.name for word in arguments.words or [""])]
    chosen = [(each, library) for each in named for library in arguments.libraries if library in each.libraries]
    if not chosen:
        parser.error("no scenario matches")
    began = time.monotonic()
    with Launcher() as launcher:
        results = asyncio.run(run(launcher, chosen, arguments.jobs))
    print(f"Ran {len(results)} tests in {time.monotonic() - began:.0f}s")
    print("OK" if all(results) else f"FAILED (failures={results.count(False)})")
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
