"""Runs a test of the guides to durable runs and chats. The last lines of the output have the format of unittest."""

import argparse
import asyncio
import compileall
import secrets
import shutil
import sys
import tempfile
import time
from pathlib import Path

CLIENTS = Path(__file__).resolve().parents[2]
sys.path[:1] = [str(CLIENTS / "testing"), str(CLIENTS / "python")]
from launcher import Launcher  # noqa: E402
from workers.api import cluster_with_tokens, sign  # noqa: E402

from durable_runs import chat, example, faults, outage  # noqa: E402
from durable_runs.project import Settings  # noqa: E402


async def test_faults(folder: Path, options: argparse.Namespace) -> None:
    with Launcher(folder=folder) as launcher:
        url = options.url
        token_file = options.token_file
        if not url:
            url, _ = cluster_with_tokens(launcher)
            token_file = folder / "token"
            token_file.write_text(sign(options.seconds + 3600, "create", "manage"))
        settings = Settings(
            url.rstrip("/"),
            bucket=f"runs-{secrets.token_hex(4)}",
            token_file=str(token_file.resolve()) if token_file else None,
            lease_seconds=options.lease,
            attempts=options.attempts,
        )
        print(f"seed {options.seed}, bucket {settings.bucket}", flush=True)
        load = faults.Load(options.runs, options.seconds, options.concurrency, options.seed)
        await faults.test(folder, settings, load)


async def test_chat(folder: Path, options: argparse.Namespace) -> None:
    with Launcher(folder=folder) as launcher:
        url, _ = cluster_with_tokens(launcher)
        token_file = folder / "token"
        token_file.write_text(sign(86_400, "create", "manage"))
        settings = Settings(url, bucket="chats", token_file=str(token_file))

        print(f"seed {options.seed}", flush=True)
        load = chat.Load(options.turns, options.chats, options.freezes, options.seed)
        await chat.test(folder, settings, load)


async def test_compose(folder: Path, options: argparse.Namespace) -> None:
    # Only the tests on Compose need the packages of requirements.txt.
    from durable_runs import compose

    load = compose.Load(options.seconds, options.rate, options.lifetime, options.seed)
    await compose.test(folder, options.ca.resolve(), options.key, load)


async def test_compose_chat(folder: Path, options: argparse.Namespace) -> None:
    from durable_runs import compose_chat

    load = compose_chat.Load(options.seconds, options.users, options.seed)
    await compose_chat.test(folder, options.ca.resolve(), options.key, load)


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def add_flags_of_compose(flags: argparse.ArgumentParser) -> None:
    flags.add_argument("--seed", type=int, default=1)
    flags.add_argument("--ca", type=Path, required=True, help="the certificate of the authority")
    flags.add_argument("--key", type=Path, required=True, help="the key that signs tokens")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    tests = parser.add_subparsers(dest="test", required=True)
    tests.add_parser("example", help=example.__doc__)
    flags = tests.add_parser("faults", help=faults.__doc__)
    flags.add_argument("--runs", type=positive, default=200)
    flags.add_argument("--seconds", type=positive, default=40, help="runs begin during at least this time")
    flags.add_argument("--concurrency", type=positive, default=32, help="the most runs at a time")
    flags.add_argument("--lease", type=positive, default=Settings.lease_seconds, help="in seconds")
    flags.add_argument("--attempts", type=positive, default=Settings.attempts, help="of each step")
    flags.add_argument("--seed", type=int, default=1)
    flags.add_argument("--url", help="a running server, instead of three new nodes")
    flags.add_argument("--token-file", type=Path, help="for --url: a token with read, append, create and manage")
    flags = tests.add_parser("chat", help=chat.__doc__)
    flags.add_argument("--turns", type=positive, default=500, help="at least so many, in all chats together")
    flags.add_argument("--chats", type=positive, default=20)
    flags.add_argument("--freezes", action="store_true", help="workers are also frozen for twice their lease")
    flags.add_argument("--seed", type=int, default=1)
    flags = tests.add_parser("outage", help=outage.__doc__)
    flags.add_argument("--seconds", type=positive, default=300, help="how long all servers are down")
    flags = tests.add_parser("compose", help="Started by `tests/compose/run --runs`.")
    flags.add_argument("--seconds", type=positive, default=1800, help="runs begin during this time")
    flags.add_argument("--rate", type=float, default=3, help="new runs in a second")
    flags.add_argument("--lifetime", type=positive, default=180, help="of runs and traces, in seconds")
    add_flags_of_compose(flags)
    flags = tests.add_parser("compose-chat", help="Started by `tests/compose/run --chat`.")
    flags.add_argument("--seconds", type=positive, default=1800, help="turns begin during this time")
    flags.add_argument("--users", type=positive, default=20)
    add_flags_of_compose(flags)
    options = parser.parse_args()
    if options.test == "compose" and not options.rate > 0:
        parser.error("--rate must be above 0")
    return options


def main() -> None:
    options = parse()
    began = time.monotonic()
    # Otherwise each start of a Python program may compile the library again.
    compileall.compile_dir(CLIENTS / "python/ursula_client", quiet=1)
    folder = Path(tempfile.mkdtemp(prefix="durable-runs-"))
    print(f"{options.test}: after a failure, the logs stay in {folder}", flush=True)
    if options.test == "example":
        asyncio.run(example.test(folder))
    elif options.test == "faults":
        asyncio.run(test_faults(folder, options))
    elif options.test == "chat":
        asyncio.run(test_chat(folder, options))
    elif options.test == "compose":
        asyncio.run(test_compose(folder, options))
    elif options.test == "compose-chat":
        asyncio.run(test_compose_chat(folder, options))
    else:
        asyncio.run(outage.test(folder, options.seconds))
    shutil.rmtree(folder)
    print(f"Ran 1 test in {time.monotonic() - began:.0f}s\nOK")


if __name__ == "__main__":
    main()
