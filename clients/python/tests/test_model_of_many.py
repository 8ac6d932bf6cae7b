"""A reader of many streams stops at random events, while streams are trimmed, deleted, undeleted and replaced by forks.

`URSULA_SEEDS` and `URSULA_SEED` are those of `test_model.py`.
"""

from __future__ import annotations

import itertools
import random
from contextlib import closing
from dataclasses import dataclass, field
from http.client import HTTPConnection
from urllib.parse import urlsplit

from ursula_client import Ursula

from .support import PATIENCE_SECONDS, Server, ServerTest, take
from .test_model import seeds


@dataclass
class Name:
    """What the reader has yet to get of the streams with one name."""

    exists: bool = False
    was_deleted: bool = False
    pending: list[int | str] = field(default_factory=list)
    removed: set[int | str] = field(default_factory=set)
    """Messages that it may miss."""

    def remove_messages(self) -> None:
        self.removed.update(event for event in self.pending if isinstance(event, int))


class Run:
    def __init__(self, seed: int, client: Ursula, token: str) -> None:
        self.random, self.client, self.numbers, self.prefix = random.Random(seed), client, itertools.count(1), f"{seed}/"
        self.names = {f"{self.prefix}{n}": Name() for n in range(4)}
        self.source = client.stream(f"source-{seed}")
        self.source.append(0)
        self.token = token

    def write(self) -> None:
        name, model = self.random.choice(list(self.names.items()))
        stream, choice = self.client.stream(name), self.random.random()
        if not model.exists:
            if choice < 0.3 and model.was_deleted:
                self.client.undelete(name)
            elif choice < 0.6:
                self.source.fork(name)
            else:
                stream.create()
            model.exists = True
            model.pending.append("created")
        elif choice < 0.3:
            stream.delete()
            model.exists, model.was_deleted = False, True
            model.remove_messages()
            model.pending.append("deleted")
        elif choice < 0.4:
            stream.trim("now")
            model.remove_messages()
        else:
            messages = list(itertools.islice(self.numbers, self.random.randint(1, 3)))
            stream.append_many(messages)
            model.pending += messages

    def is_behind(self) -> bool:
        return any(set(model.pending) - model.removed for model in self.names.values())

    def read(self) -> None:
        with closing(self.client.follow(self.prefix, self.token, changes=True)) as events:
            for _ in range(self.random.randint(1, 4)):
                if not self.is_behind():
                    return
                [event] = take(events, 1)
                self.token = event.token
                if event.kind == "trimmed":
                    continue
                model, got = self.names[event.stream], event.data or event.kind
                assert got in model.pending, f"{event} is repeated"
                at = model.pending.index(got)
                assert model.removed.issuperset(model.pending[:at]), f"{event} comes before {model.pending[:at]}"
                if event.kind == "data" and at > 0:
                    assert event.after_trim, f"{event} hides the loss of {model.pending[:at]}"
                del model.pending[: at + 1]


def position_now(server: Server) -> str:
    """The id of a reader that is up to date, after which every group remembers its changes."""
    with closing(HTTPConnection(urlsplit(server.url).netloc, timeout=PATIENCE_SECONDS)) as connection:
        connection.request("GET", "/default?live=sse&stream=none&after=start")
        return next(line for line in connection.getresponse() if line.startswith(b"id:"))[3:].strip().decode()


class ModelOfMany(ServerTest):
    def test_each_event_comes_once_wherever_a_reader_stops(self) -> None:
        server = self.own_server("--cores", "2")
        client = self.connect(server.url)
        client.update_bucket(keep_deleted=3600)
        for seed in seeds():
            with self.subTest(URSULA_SEED=seed):
                run = Run(seed, client, position_now(server))
                for _ in range(60):
                    run.write() if run.random.random() < 0.75 else run.read()
                for _ in range(300):
                    run.read()
                self.assertFalse(run.is_behind())
