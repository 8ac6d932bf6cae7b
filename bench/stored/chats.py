"""An old chat, each of whose messages is in another object."""

import contextlib
import http.client
import json
import time
import urllib.parse

from common import JSON, Client

from .load import Author, encode
from .trial import Subject, Trial, append, offload

CHAT = "/default/chat"
NEIGHBOURS = 1000
# With the metadata of the neighbours, each pack is then too large to be merged with another.
SETTINGS = {"store_object_bytes": 1 << 20}
ATTEMPTS_MAX = 10

Messages = list[dict[str, str]]


def measure(trial: Trial) -> None:
    author = Author("chat")
    messages = [{"role": "user", "content": author.text(400)} for _ in range(trial.messages)]
    # Not the middle, which a bisection finds at once.
    sought = len(messages) // 3
    times = {subject: write(subject, messages) for subject in trial.subjects}
    for subject in trial.turns():
        read(subject, "whole chat", "", messages)
        read(subject, "last 50", "?last=50", messages[-50:])
        at = urllib.parse.quote(times[subject][sought])
        read(subject, "one message by `at`", f"?at={at}&limit=1", [messages[sought]])


def write(subject: Subject, messages: Messages) -> list[str]:
    """Returns the time of each message."""
    author = Author("neighbours")
    neighbours = []
    for _ in range(NEIGHBOURS):
        create = {"attributes": {"title": author.text(60)}}
        neighbours.append(encode({"stream": f"neighbours/{author.uuid()}", "data": 0, "create": create}))
    times = []
    with subject.serve("chat", **SETTINGS) as server:
        # The group is twice as old as the chat.
        for _ in messages:
            offload(server)
        client = Client(server.address)
        client.send("PUT", CHAT, headers=JSON)
        for message in messages:
            client.send("POST", CHAT, encode(message), JSON)
            times.append(json.loads(client.send("GET", f"{CHAT}?last=1&format=records").body)["time"])
            append(client, neighbours)
            offload(server)
    subject.evict("chat", **SETTINGS)
    return times


def read(subject: Subject, name: str, query: str, expected: Messages) -> None:
    with subject.serve_cold("chat", **SETTINGS) as server:
        began = time.monotonic()
        body, failures = get(server.address, CHAT + query)
        seconds = time.monotonic() - began
        if json.loads(body) != expected:
            raise SystemExit(f"{name}: {subject.program} has returned other messages")
        objects = {request.path for request in subject.relay.gets()}
        if len(objects) < len(expected):
            raise SystemExit(f"{name}: {len(expected)} messages came from only {len(objects)} objects")
        subject.note_gets(name)
        subject.note(f"{name}: seconds", seconds)
        subject.note(f"{name}: failed attempts", failures)


def get(address: str, path: str) -> tuple[bytes, int]:
    """The body, and the failures before it. Earlier releases end a read after 10 s, but keep what it has fetched."""
    for failures in range(ATTEMPTS_MAX):
        with contextlib.suppress(http.client.IncompleteRead, TimeoutError):
            response = Client(address).attempt("GET", path)
            if response.status == 200:
                return response.body, failures
            if response.status != 503:
                raise SystemExit(f"GET {path}: {response.status} {response.body!r}")
    raise SystemExit(f"GET {path} has failed {ATTEMPTS_MAX} times")
