"""A handler changes timers once for each event, after its output, and only while it has the lease."""

import json
from typing import Any
from urllib.parse import parse_qs

from ..program import Call
from ..waiting import same, until
from ..world import HOUR_MS, World, scenario

STREAM = "jobs/a"
TIMERS = f"/__ds/timers/{STREAM}"
JOB = {"type": "job"}


async def pending(world: World) -> dict[str, Any]:
    response = await world.request("GET", TIMERS)
    return {timer["id"]: timer["data"] for timer in json.loads(response.body)["timers"]}


def keys(world: World) -> set[str]:
    found = set()
    for exchange in world.relay.seen(TIMERS):
        query = parse_qs(exchange.line.partition("?")[2])
        found.add(f"{exchange.line.split()[0]} {query['id'][0]} {query['key'][0]}")
    return found


async def change_timers(call: Call) -> None:
    errors = [
        await call.write(STREAM, "output"),
        await call.set_timer("sleep", 0, "woken"),
        await call.set_timer("limit", HOUR_MS, "first"),
        await call.cancel_timer("limit"),
        await call.set_timer("limit", HOUR_MS, "second"),
    ]
    same("errors", set(errors), {None})


@scenario()
async def a_replayed_handler_sets_and_cancels_nothing_twice(world: World) -> None:
    async def has_fired() -> bool:
        return "woken" in await world.read(STREAM)

    await world.subscribe()
    await world.append(STREAM, JOB, JOB)
    # Without a flush, the event of the timer would overtake the output.
    world.relay.inject("delay", f"/({STREAM}|__ds/append)", method="POST", delay_ms=300)
    world.relay.inject("drop-after", TIMERS, method="PUT")
    first = await world.worker(where=JOB)
    stale = await first.next()
    await change_timers(stale)
    await until("the timer", has_fired)
    same("timers", await pending(world), {"limit": "second"})
    claim = world.relay.claim_of(STREAM)
    for exchange in world.relay.seen(TIMERS):
        same("the producer", exchange.request.get("producer-id"), claim["streams"][0]["producer_id"])
        same("the epoch", exchange.request.get("producer-epoch"), str(claim["generation"]))

    await world.request("PUT", f"{TIMERS}?id=limit", {"after_ms": HOUR_MS, "data": "of another program"})
    await world.revoke(STREAM)
    second = await world.worker(where=JOB)
    replay = await second.next()
    await change_timers(replay)
    expected = {"PUT sleep jobs@0#0", "PUT limit jobs@0#0", "DELETE limit jobs@0#0", "PUT limit jobs@0#1"}
    same("keys", keys(world), expected)
    assert await stale.cancel_timer("limit"), "the stale cancellation has succeeded"
    await stale.lost()
    await first.kill()
    same("timers after the replay", await pending(world), {"limit": "of another program"})
    replay.succeed()

    earlier = keys(world)
    following = await second.next()
    await following.cancel_timer("limit")
    following.succeed()
    await world.drained()
    records = await world.request("GET", f"/{STREAM}?offset=-1&format=records")
    position = int(json.loads(records.body.splitlines()[1])["offset"].partition("_")[2])
    same("the key of the next event", keys(world) - earlier, {f"DELETE limit jobs@{position}#0"})
    same("timers at the end", await pending(world), {})
    same("events", await world.read(STREAM), [JOB, JOB, "output", "woken", "output"])
