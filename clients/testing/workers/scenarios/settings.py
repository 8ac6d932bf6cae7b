"""A library creates, changes and deletes subscriptions."""

from ..api import status_of
from ..waiting import mentions, same
from ..world import HOUR_MS, SUBSCRIPTION, World, scenario

SETTINGS = {"pattern": "jobs/*", "leases": "stream", "lease_ttl_ms": 90_000, "dead_letter": "dead", "max_attempts": 7}


@scenario()
async def create_makes_the_subscription_and_its_streams(world: World) -> None:
    same("the error", await world.call("create", {**SETTINGS, "description": "mail"}), None)
    found = await world.description()
    expected = {"type": "pull-wake", "wake_stream": "wakes", "leases": "stream", "description": "mail"}
    same("settings", {name: found.get(name) for name in expected}, expected)
    same("dead_letter", found["dead_letter"], {"stream": "dead", "max_attempts": 7})
    wakes = await world.request("HEAD", "/wakes")
    same("the retention of wakes", wakes.get("stream-retention-max-age"), "3600")
    dead = await world.request("HEAD", "/dead")
    same("the retention of dead letters", dead.get("stream-retention-max-age"), None)
    info = await world.worker(call="info")
    await info.ended()
    assert info.exit
    same("the lease time", info.exit["result"]["lease_ttl_ms"], 90_000)
    same("the error", await world.call("delete"), None)
    same("the status", status_of(await world.attempt("GET", SUBSCRIPTION)), 404)


@scenario()
async def a_repeated_create_keeps_pauses_and_refuses_other_settings(world: World) -> None:
    await world.subscribe(90_000, max_attempts=7)
    await world.backlog(1)
    worker = await world.worker(lambda call: call.retry(HOUR_MS), until_idle=True)
    await worker.ended()
    same("the error", await world.call("create", SETTINGS), None)
    mentions(await world.call("create", {**SETTINGS, "max_attempts": 8}), "update")
    assert await world.link("jobs/0", "retry_at"), "the pause has ended"


@scenario()
async def from_start_includes_what_streams_hold(world: World) -> None:
    await world.backlog(3)
    same("the error", await world.call("create", {**SETTINGS, "from": "start"}), None)
    same("events", sorted(await world.rest()), [0, 1, 2])


@scenario()
async def existing_events_need_a_choice_of_the_start(world: World) -> None:
    await world.backlog(1)
    error = await world.call("create", SETTINGS)
    mentions(error, "START_REQUIRED")
    same("the status", status_of(await world.attempt("GET", SUBSCRIPTION)), 404)

    same("the error", await world.call("create", {**SETTINGS, "from": "now"}), None)
    same("the error without a start", await world.call("create", SETTINGS), None)
    await world.append("jobs/0", "new")
    same("events", await world.rest(), ["new"])


@scenario()
async def a_create_without_a_start_can_be_repeated_after_events(world: World) -> None:
    same("the error", await world.call("create", SETTINGS), None)
    await world.backlog(2)
    same("the error of the second call", await world.call("create", SETTINGS), None)
    same("events", sorted(await world.rest()), [0, 1])


@scenario("whole")
async def an_update_keeps_the_backlog_and_running_jobs(world: World) -> None:
    await world.subscribe()
    await world.backlog(1)
    worker = await world.worker(concurrency=4)
    await worker.next()
    for number in range(1, 20):
        await world.append(f"jobs/{number % 5}", number)
    changes = {"leases": "stream", "lease_ttl_ms": 90_000, "dead_letter": None}
    same("the error", await world.call("update", changes), None)
    found = await world.description()
    same("settings", {name: found.get(name) for name in changes}, changes)
    worker.succeed_from_now_on()
    await world.drained()
    same("events", sorted(worker.events()), list(range(20)))


@scenario()
async def a_missing_subscription_ends_a_worker_with_retry(world: World) -> None:
    worker = await world.worker(retry=True)
    mentions(await worker.error(), "subscription")
