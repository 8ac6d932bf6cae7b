"""Runs one long conversation with the LangGraph checkpointer of the Python client, and with LangGraph's savers for SQLite and PostgreSQL.
All three sync each write. Times are medians of a window of turns, and of interleaved rounds. Fails if a state is wrong.
Needs the packages of clients/python/frameworks/requirements.txt, and the programs of PostgreSQL.
"""

import argparse
import contextlib
import dataclasses
import functools
import itertools
import os
import random
import shutil
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import psycopg
from langchain_core.messages import AIMessage, HumanMessage
from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import BaseCheckpointSaver
from langgraph.checkpoint.postgres import PostgresSaver
from langgraph.checkpoint.sqlite import SqliteSaver
from langgraph.graph import START, MessagesState, StateGraph

from common import ROOT, SEGMENT_BYTES, URSULA, Launcher, wait_for

sys.path.insert(0, str(ROOT / "clients/python"))
from ursula_client import Ursula
from ursula_client.langgraph import UrsulaSaver

# A turn has three steps with a checkpoint each: the input, the start, and the answer.
STEPS_PER_TURN = 3
WINDOW_TURNS = 9
QUESTION_WORDS = 25
ANSWER_WORDS = 100
VOCABULARY_WORDS = 5000
SHARE_OF_BYTES_GOAL = 1 / 5
# The bytes of a turn at the end, relative to those at the second mark.
GROWTH_GOAL = 1.25
TABLES = ("checkpoints", "checkpoint_blobs", "checkpoint_writes")

Options = argparse.Namespace


@dataclasses.dataclass(frozen=True)
class Store:
    saver: BaseCheckpointSaver[Any]
    stored_bytes: Callable[[], int]


@dataclasses.dataclass(frozen=True)
class Figures:
    step_ms: float
    saver_ms: float
    stored_bytes: float


@contextlib.contextmanager
def ursula_store(folder: Path, options: Options) -> Iterator[Store]:
    """Its bytes are those that a quota counts: records and snapshots, before compression."""
    with contextlib.ExitStack() as stack:
        launcher = stack.enter_context(Launcher(options.program, folder))
        server = launcher.single(f"--data-dir={folder}/data", env={"URSULA_DEV_NODE": f"{{segment_bytes={SEGMENT_BYTES}}}"})
        client = stack.enter_context(Ursula(server.url))

        def stored_bytes() -> int:
            streams = list(client.streams(order="name"))
            return sum(stream.bytes + sum(snapshot.bytes for snapshot in client.stream(stream.name).snapshots()) for stream in streams)

        yield Store(UrsulaSaver(client), stored_bytes)


@contextlib.contextmanager
def sqlite_store(folder: Path, _: Options) -> Iterator[Store]:
    """Its bytes are the pages of the database, without the write-ahead log."""
    with contextlib.closing(sqlite3.connect(folder / "checkpoints.db", check_same_thread=False)) as connection:
        saver = SqliteSaver(connection)
        saver.setup()
        connection.execute("PRAGMA synchronous = FULL")
        query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
        yield Store(saver, lambda: connection.execute(query).fetchone()[0])


@contextlib.contextmanager
def postgres_store(folder: Path, options: Options) -> Iterator[Store]:
    """Its bytes are those that the tables and their indexes have gained, after compression and without the write-ahead log."""
    with postgres(folder, options.postgres) as address, PostgresSaver.from_conn_string(address) as saver:
        saver.setup()

        def table_bytes() -> int:
            with psycopg.connect(address) as connection:
                return sum(row[0] for table in TABLES for row in connection.execute("SELECT pg_total_relation_size(%s)", [table]))

        empty = table_bytes()
        yield Store(saver, lambda: table_bytes() - empty)


@contextlib.contextmanager
def postgres(folder: Path, programs: Path) -> Iterator[str]:
    """Runs a new cluster with the default settings, which sync each commit. It listens only on a Unix socket in the folder."""
    # PostgreSQL refuses to run as root.
    user = "postgres" if os.geteuid() == 0 else None
    if user:
        shutil.chown(folder, user)
    data, address = folder / "data", f"host={folder} user=bench dbname=postgres"
    initdb = [str(programs / "initdb"), "--no-sync", "--auth=trust", "--username=bench", "--encoding=UTF8", "--locale=C", str(data)]
    subprocess.run(initdb, check=True, stdout=subprocess.DEVNULL, user=user, cwd=folder)
    command = [str(programs / "postgres"), "-D", str(data), "-k", str(folder), "-c", "listen_addresses="]

    def is_ready() -> bool:
        with contextlib.suppress(psycopg.OperationalError), psycopg.connect(address):
            return True
        return False

    with (folder / "log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log, user=user, cwd=folder) as child:
        try:
            wait_for("PostgreSQL", lambda: child.poll() is not None or is_ready())
            if child.poll() is not None:
                raise SystemExit((folder / "log").read_text())
            yield address
        finally:
            child.terminate()


STORES: dict[str, Callable[[Path, Options], AbstractContextManager[Store]]] = {
    "Ursula": ursula_store,
    "PostgreSQL": postgres_store,
    "SQLite": sqlite_store,
}


def time_calls(saver: BaseCheckpointSaver[Any]) -> list[tuple[float, float]]:
    """Returns the list to which the start and the end of each later call of the saver are added."""
    spans: list[tuple[float, float]] = []

    def timed(method: Callable[..., object]) -> Callable[..., object]:
        # LangGraph looks for the parameter task_path.
        @functools.wraps(method)
        def call(*arguments: object, **keywords: object) -> object:
            began = time.perf_counter()
            result = method(*arguments, **keywords)
            spans.append((began, time.perf_counter()))
            return result

        return call

    for name in ("get_tuple", "put", "put_writes"):
        setattr(saver, name, timed(getattr(saver, name)))
    return spans


def covered_seconds(spans: list[tuple[float, float]]) -> float:
    """How long at least one call was running. LangGraph calls a saver from several threads."""
    total = reached = 0.0
    for began, ended in sorted(spans):
        total += max(0, ended - max(began, reached))
        reached = max(reached, ended)
    return total


def converse(store: Store, marks: list[int]) -> list[Figures]:
    """The figures at each mark. Its window ends with it."""
    chance = random.Random(1)
    words = ["".join(chance.choices("etaoinshrdlucmfw", k=chance.randint(2, 9))) for _ in range(VOCABULARY_WORDS)]
    # As in a language, a few words are frequent.
    weights = list(itertools.accumulate(1 / rank for rank in range(1, len(words) + 1)))
    texts = [" ".join(chance.choices(words, cum_weights=weights, k=n)) for _ in range(marks[-1]) for n in (QUESTION_WORDS, ANSWER_WORDS)]

    def answer(state: MessagesState) -> dict[str, Any]:
        return {"messages": [AIMessage(texts[len(state["messages"])])]}

    spans = time_calls(store.saver)
    graph = StateGraph(MessagesState).add_node(answer).add_edge(START, "answer").compile(checkpointer=store.saver)
    config: RunnableConfig = {"configurable": {"thread_id": str(uuid.uuid4())}}
    steps_ms, savers_ms, figures = [], [], []
    for turn in range(1, marks[-1] + 1):
        spans.clear()
        began = time.perf_counter()
        graph.invoke({"messages": [HumanMessage(texts[2 * turn - 2])]}, config, durability="sync")
        steps_ms.append((time.perf_counter() - began) * 1000 / STEPS_PER_TURN)
        savers_ms.append(covered_seconds(spans) * 1000 / STEPS_PER_TURN)
        if turn in marks:
            medians = statistics.median(steps_ms[-WINDOW_TURNS:]), statistics.median(savers_ms[-WINDOW_TURNS:])
            figures.append(Figures(*medians, store.stored_bytes()))
    if [message.content for message in graph.get_state(config).values["messages"]] != texts:
        raise SystemExit(f"{type(store.saver).__name__} has returned another conversation")
    return figures


def measure(options: Options, marks: list[int]) -> dict[str, list[Figures]]:
    """The medians of all rounds. Each conversation has a new store, and their order changes with each round."""
    rounds: dict[str, list[list[Figures]]] = {name: [] for name in STORES}
    for number in range(options.rounds):
        for name in [*STORES, *STORES][number % len(STORES) :][: len(STORES)]:
            with tempfile.TemporaryDirectory(dir=options.folder) as folder, STORES[name](Path(folder), options) as store:
                rounds[name].append(converse(store, marks))
            print(f"round {number + 1}, {name}:", *(f"{at.step_ms:.1f}" for at in rounds[name][-1]), "ms", file=sys.stderr, flush=True)

    def median(found: tuple[Figures, ...]) -> Figures:
        return Figures(*map(statistics.median, zip(*map(dataclasses.astuple, found))))

    return {name: [median(found) for found in zip(*results)] for name, results in rounds.items()}


def goal(name: str, value: float, limit: float) -> None:
    print(f"{name:<58} {value:6.3f}, goal {limit:g}{'' if value <= limit else ': MISSED'}")


def main() -> None:
    installed = sorted(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: float(path.parent.name))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=500)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--program", type=Path, default=URSULA, help="the server")
    parser.add_argument("--postgres", type=Path, default=installed[-1] if installed else None, help="the folder of initdb")
    parser.add_argument("--folder", help="where the stores are; it should be on a disk")
    options = parser.parse_args()
    if options.postgres is None:
        parser.error("install the package postgresql, or pass --postgres")
    if options.turns <= 50 or options.rounds < 1:
        parser.error("it takes more than 50 turns, and a round")
    marks = sorted({10, options.turns // 5, options.turns // 2, options.turns})
    results = measure(options, marks)
    print(f"{'saver':<12}{'turn':>6}{'ms per step':>14}{'in the saver':>14}{'stored MB':>12}{'kB per turn':>14}")
    for name, figures in results.items():
        for turn, at in zip(marks, figures):
            sizes = f"{at.stored_bytes / 1e6:12.2f}{at.stored_bytes / turn / 1e3:14.1f}"
            print(f"{name:<12}{turn:6}{at.step_ms:14.2f}{at.saver_ms:14.2f}{sizes}")
    ours, theirs = results["Ursula"], results["PostgreSQL"]
    growth = (ours[-1].stored_bytes / marks[-1]) / (ours[1].stored_bytes / marks[1])
    for mark in (0, -1):
        goal(f"time of a step at turn {marks[mark]}, relative to PostgreSQL", ours[mark].step_ms / theirs[mark].step_ms, 1)
    goal("stored bytes, relative to PostgreSQL", ours[-1].stored_bytes / theirs[-1].stored_bytes, SHARE_OF_BYTES_GOAL)
    goal(f"bytes per turn at turn {marks[-1]}, relative to turn {marks[1]}", growth, GROWTH_GOAL)


if __name__ == "__main__":
    main()
