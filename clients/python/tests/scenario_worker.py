"""The worker that the shared scenarios drive. clients/testing/workers/README.md has its protocol."""

from __future__ import annotations

import asyncio
import itertools
import json
import math
import os
import queue
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from ursula_client import AsyncUrsula, AsyncWorkEvent, Retry, SubscriptionInfo, Ursula, WorkEvent

Fields = dict[str, Any]

# How often a thread looks at `event.lost`.
POLL_SECONDS = 0.02
ENDS = ("succeed", "fail", "retry")

output = threading.Lock()
ids = itertools.count(1)
inboxes: dict[int, Callable[[Fields], None]] = {}


def report(kind: str, **fields: Any) -> None:
    with output:
        print(json.dumps({"report": kind, **fields}), flush=True)


def client_options(options: Fields) -> Fields:
    def token() -> str:
        report("token")
        return Path(options["token_file"]).read_text(encoding="utf-8")

    found: Fields = {}
    if "token_file" in options:
        found["token"] = token
    if "retry_for_ms" in options:
        found["retry_seconds"] = options["retry_for_ms"] / 1000
    return found


def work_options(options: Fields, handler: Callable[..., object]) -> Fields:
    names = ("worker", "concurrency", "until_idle", "retry", "where", "interrupt")
    found = {name: options[name] for name in names if name in options}
    if "interrupt" in options:
        found["on_interrupt"] = partial(handler, is_on_interrupt=True)
    return found


def settings_of(options: Fields) -> Fields:
    settings = dict(options.get("settings", {}))
    if "lease_ttl_ms" in settings:
        settings["lease_ttl"] = settings.pop("lease_ttl_ms") / 1000
    if "from" in settings:
        settings["start"] = settings.pop("from")
    return settings


def read_commands(obey: Callable[[Fields], object]) -> None:
    def read() -> None:
        # The end of the program would wait for the lock of `sys.stdin`.
        with open(sys.stdin.fileno(), "rb", buffering=0, closefd=False) as lines:
            for line in lines:
                obey(json.loads(line))
        os._exit(0)

    threading.Thread(target=read, daemon=True).start()


def dispatch(command: Fields, stops: dict[str, Callable[[], object]]) -> None:
    if stop := stops.get(command["do"]):
        stop()
        report("stopping")
    elif inbox := inboxes.get(command["id"]):
        inbox(command)


@contextmanager
def handling(event: WorkEvent | AsyncWorkEvent, inbox: Callable[[Fields], None], is_on_interrupt: bool) -> Iterator[int]:
    id = next(ids)
    inboxes[id] = inbox
    start = {"stream": event.stream, "data": event.data, "after_trim": event.after_trim, "attempt": event.attempt}
    report("start", id=id, is_on_interrupt=is_on_interrupt, **start)
    try:
        yield id
    finally:
        del inboxes[id]


@contextmanager
def writing(id: int) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        report("wrote", id=id, error=str(error))
    else:
        report("wrote", id=id)


def end_handler(command: Fields) -> object:
    if command["do"] == "fail":
        raise RuntimeError(command.get("message", "scenario failure"))
    if command["do"] == "retry":
        raise Retry(after=command["after_ms"] / 1000, reason=command.get("reason"))
    return math.nan if command.get("is_nan") else command.get("result")


def commands_of(inbox: queue.Queue[Fields], event: WorkEvent, id: int) -> Iterator[Fields]:
    while not event.lost.is_set():
        try:
            yield inbox.get(timeout=POLL_SECONDS)
        except queue.Empty:
            continue
    report("lost", id=id)
    while True:
        yield inbox.get()


def change_in_thread(event: WorkEvent, command: Fields) -> None:
    if command["do"] == "set_timer":
        event.set_timer(command["timer"], after=command["after_ms"] / 1000, data=command["data"])
    elif command["do"] == "cancel_timer":
        event.cancel_timer(command["timer"])
    elif command.get("close"):
        event.writer(command["target"]).finish(command["data"])
    elif command.get("finish"):
        with event.writer(command["target"]) as writer:
            writer.append(command["data"])
    else:
        event.writer(command["target"]).append(command["data"])


async def change_in_task(event: AsyncWorkEvent, command: Fields) -> None:
    if command["do"] == "set_timer":
        await event.set_timer(command["timer"], after=command["after_ms"] / 1000, data=command["data"])
    elif command["do"] == "cancel_timer":
        await event.cancel_timer(command["timer"])
    elif command.get("close"):
        await event.writer(command["target"]).finish(command["data"])
    elif command.get("finish"):
        async with event.writer(command["target"]) as writer:
            await writer.append(command["data"])
    else:
        await event.writer(command["target"]).append(command["data"])


def obey_in_thread(event: WorkEvent, id: int, commands: Iterator[Fields]) -> object:
    def act() -> object:
        report("acting", id=id)
        return obey_in_thread(event, id, commands)

    while (command := next(commands))["do"] not in ENDS:
        with writing(id):
            if command["do"] == "step":
                report("stepped", id=id, result=event.step(command["name"], act))
            else:
                change_in_thread(event, command)
    return end_handler(command)


async def obey_in_task(event: AsyncWorkEvent, id: int, inbox: asyncio.Queue[Fields]) -> object:
    async def act() -> object:
        report("acting", id=id)
        return await obey_in_task(event, id, inbox)

    while (command := await inbox.get())["do"] not in ENDS:
        with writing(id):
            if command["do"] == "step":
                report("stepped", id=id, result=await event.step(command["name"], act))
            else:
                await change_in_task(event, command)
    return end_handler(command)


def handle_in_thread(event: WorkEvent, is_on_interrupt: bool = False) -> None:
    inbox: queue.Queue[Fields] = queue.Queue()
    with handling(event, inbox.put, is_on_interrupt) as id:
        obey_in_thread(event, id, commands_of(inbox, event, id))


async def handle_in_task(event: AsyncWorkEvent, is_on_interrupt: bool = False) -> None:
    inbox: asyncio.Queue[Fields] = asyncio.Queue()
    with handling(event, inbox.put_nowait, is_on_interrupt) as id:
        try:
            await obey_in_task(event, id, inbox)
        except asyncio.CancelledError:
            report("lost", id=id)
            raise


def run_threads(options: Fields) -> object:
    with Ursula(options["url"], **client_options(options)) as client:
        subscription = client.subscription(options["subscription"])
        if "call" in options:
            return getattr(subscription, options["call"])(**settings_of(options))
        stop = threading.Event()
        read_commands(lambda command: dispatch(command, {"stop": stop.set}))
        subscription.work(handle_in_thread, stop=stop, **work_options(options, handle_in_thread))
        return None


async def run_asyncio(options: Fields) -> object:
    async with AsyncUrsula(options["url"], **client_options(options)) as client:
        subscription = client.subscription(options["subscription"])
        if "call" in options:
            return await getattr(subscription, options["call"])(**settings_of(options))
        stop = asyncio.Event()
        working = asyncio.create_task(subscription.work(handle_in_task, stop=stop, **work_options(options, handle_in_task)))
        stops: dict[str, Callable[[], object]] = {"stop": stop.set, "cancel": working.cancel}
        read_commands(lambda command: working.get_loop().call_soon_threadsafe(dispatch, command, stops))
        await asyncio.wait({working})
        return None if working.cancelled() else working.result()


def main() -> None:
    options = json.loads(sys.argv[1])
    try:
        result = asyncio.run(run_asyncio(options)) if options.get("asyncio") else run_threads(options)
    except Exception as error:
        report("exit", error=str(error))
        return
    if isinstance(result, SubscriptionInfo):
        result = {"lease_ttl_ms": round(result.lease_ttl * 1000)}
    report("exit", result=result)


if __name__ == "__main__":
    main()
