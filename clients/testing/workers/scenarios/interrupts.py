"""A later message interrupts a handler, whenever it arrives. Nothing of that handler follows `on_interrupt`."""

from typing import Any

from ..program import Call, Worker
from ..relay import ALWAYS
from ..waiting import mentions, same, until
from ..world import HOUR_MS, World, scenario
from .steps import JOB, LIBRARIES, STREAM, failed, finished, started
from .timers import TIMERS

STOP = {"type": "stop"}
FEED = "live=sse"


async def start_worker(world: World, **options: Any) -> Worker:
    return await world.worker(where=JOB, interrupt=STOP, **options)


async def next_call(worker: Worker, is_on_interrupt: bool) -> Call:
    call = await worker.next()
    same("whether on_interrupt is called", call.is_on_interrupt, is_on_interrupt)
    return call


async def until_following(world: World) -> None:
    """Waits for the scan before the handler, and for that after the start of the connection."""
    await until("two scans", lambda: len(world.relay.seen(f"GET .*/{STREAM}.*stop", 200)) >= 2)


@scenario("stream", "whole", libraries=LIBRARIES)
async def a_stop_ends_the_step_and_refuses_all_further_output(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    worker = await start_worker(world)
    call = await next_call(worker, is_on_interrupt=False)
    assert await call.begin_step("answer")
    await call.write(STREAM, "token", finish=True)

    await world.append(STREAM, STOP, JOB)
    await call.lost()
    if world.library != "asyncio":
        mentions(await call.write(STREAM, "late"), "interrupted")
        mentions(await call.set_timer("late", 0, "late"), "interrupted")
        await call.change("fail")
        mentions(await call.change("step", name="send"), "interrupted")
        call.fail()

    ending = await next_call(worker, is_on_interrupt=True)
    mentions(await ending.change("step", name="send"), "interrupted")
    same("the error of the end", await ending.set_timer("end", 0, "stopped"), None)
    ending.succeed()

    following = await next_call(worker, is_on_interrupt=False)
    same("the error of the next turn", await following.write(STREAM, "next", finish=True), None)
    following.succeed()
    await world.drained()

    first_turn = [JOB, started("answer"), "token", STOP, JOB, finished("answer", interrupted=True), "stopped"]
    same("events", await world.read(STREAM), [*first_turn, "next"])
    await worker.stop()


@scenario(libraries=LIBRARIES)
async def a_stop_counts_for_all_earlier_events_and_for_no_other(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB, JOB, STOP, JOB, {"type": ["stop"]})
    await world.append("jobs/b", STOP)
    worker = await start_worker(world, handler=Call.succeed, until_idle=True)

    await worker.ended()
    same("calls of on_interrupt", [call.is_on_interrupt for call in worker.calls], [True, True, False])
    await world.drained()


@scenario(libraries=LIBRARIES)
async def a_stop_during_a_pause_counts(world: World) -> None:
    await world.subscribe(max_attempts=2)
    await world.append(STREAM, JOB)
    worker = await start_worker(world)
    call = await worker.next()
    assert await call.begin_step("send")
    await call.change("fail")
    call.retry(HOUR_MS)
    await until("the pause", lambda: world.link(STREAM, "retry_at"))

    await world.append(STREAM, STOP)
    await world.end_pauses()
    (await next_call(worker, is_on_interrupt=True)).succeed()
    await world.drained()

    # The step has its end already.
    events = await world.read(STREAM)
    same("events", events, [JOB, started("send"), failed("send", events[2].get("error")), STOP])


@scenario(libraries=LIBRARIES)
async def a_stop_fences_a_worker_that_has_lost_its_lease(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    stale = await (await world.worker(where=JOB)).next()
    assert await stale.begin_step("answer")

    await world.append(STREAM, STOP)
    await world.revoke(STREAM)
    await next_call(await start_worker(world), is_on_interrupt=True)
    assert await stale.write(STREAM, "late", finish=True), "the earlier holder has written"
    same("events", await world.read(STREAM), [JOB, started("answer"), STOP, finished("answer", interrupted=True)])


@scenario(libraries=LIBRARIES)
async def no_action_begins_after_a_stored_stop_although_the_connection_is_late(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    world.relay.hold(FEED)
    worker = await start_worker(world)
    call = await worker.next()

    await world.append(STREAM, STOP)
    worker.send("step", id=call.id, name="send")
    call.succeed()
    await next_call(worker, is_on_interrupt=True)
    same("actions", call.actions, 0)


@scenario(libraries=LIBRARIES)
async def a_turn_has_one_end_if_the_stop_meets_its_timer(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    worker = await start_worker(world, concurrency=2)
    call = await worker.next()
    await until_following(world)

    request = world.relay.hold(f"PUT .*{TIMERS}")
    worker.send("set_timer", id=call.id, timer="end", after_ms=0, data="done")
    await request.reached()

    # A later stop in another stream gives the first one time to arrive.
    await world.append(STREAM, STOP)
    await world.append("jobs/b", JOB)
    other = await worker.next()
    await world.append("jobs/b", STOP)
    await other.lost()

    request.open()
    await call.lost()
    call.succeed()

    ending = await until("on_interrupt", lambda: next((each for each in worker.calls[1:] if each.stream == STREAM), None))
    await ending.set_timer("end", 0, "stopped")
    same("events", await world.read(STREAM), [JOB, STOP, "done"])


@scenario(libraries=LIBRARIES)
async def all_handlers_share_one_connection(world: World) -> None:
    await world.subscribe()
    for number in range(12):
        await world.append(f"jobs/{number}", JOB)
    worker = await start_worker(world, concurrency=12)
    calls = await worker.take(12)

    await world.append("jobs/7", STOP)
    await next(call for call in calls if call.stream == "jobs/7").lost()
    same("interrupted handlers", [call.stream for call in calls if call.is_lost], ["jobs/7"])
    same("connections", len(world.relay.seen(FEED)), 1)
    same("the log", worker.log, "")


@scenario(libraries=LIBRARIES)
async def the_connection_covers_streams_of_different_folders(world: World) -> None:
    await world.subscribe()
    await world.request("POST", "/__ds/subscriptions/jobs/streams", {"streams": ["other/deep/b"]})
    await world.append(STREAM, JOB)
    await world.append("other/deep/b", JOB)
    calls = await (await start_worker(world, concurrency=2)).take(2)
    await until("a connection for both", lambda: world.relay.seen(f"{FEED}&prefix=&", 200))

    for call in calls:
        await world.append(call.stream, STOP)
        await call.lost()


@scenario(libraries=LIBRARIES)
async def a_stop_before_the_connection_is_found(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    connection = world.relay.hold(FEED)
    call = await (await start_worker(world)).next()

    await world.append(STREAM, STOP)
    connection.open()
    await call.lost()


@scenario(libraries=LIBRARIES)
async def a_stop_between_two_connections_is_found(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    world.relay.inject("cut", FEED, bytes=200)
    call = await (await start_worker(world)).next()
    await until_following(world)

    connection = world.relay.hold(FEED)
    # This message takes the connection beyond its bytes.
    await world.append("jobs/" + "b" * 100, STOP)
    await connection.reached()
    await world.append(STREAM, STOP)
    connection.open()
    await call.lost()


@scenario(libraries=LIBRARIES)
async def a_worker_whose_connection_is_refused_warns_and_polls(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    refusal = {"error": {"code": "forbidden", "message": "no live reads", "retry": "no"}}
    world.relay.inject("status", FEED, times=ALWAYS, status=403, body=refusal)
    worker = await start_worker(world)
    call = await worker.next()

    await world.append(STREAM, STOP)
    await call.lost()
    await worker.until("the warning", lambda: "once a second" in worker.log)


@scenario(libraries=LIBRARIES)
async def a_failure_of_on_interrupt_is_an_attempt(world: World) -> None:
    await world.subscribe(max_attempts=2)
    await world.append(STREAM, JOB, STOP)
    worker = await start_worker(world, retry=True)

    for attempt in (1, 2):
        call = await next_call(worker, is_on_interrupt=True)
        same("the attempt", call.attempt, attempt)
        call.fail()
    await world.drained(JOB)


@scenario(libraries=LIBRARIES)
async def a_stop_that_closes_the_stream_leaves_no_work(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    worker = await start_worker(world)
    call = await worker.next()
    assert await call.begin_step("answer")

    await world.request("PUT", f"{TIMERS}?id=stop", {"after_ms": 0, "data": STOP, "close": True})
    await call.lost()
    call.fail()
    call.fail()
    (await next_call(worker, is_on_interrupt=True)).succeed()
    await world.drained()


@scenario(libraries=LIBRARIES)
async def a_stream_that_is_deleted_or_not_json_has_no_stop(world: World) -> None:
    await world.subscribe()
    for code, status in (("not_json", 400), ("stream_not_found", 404)):
        await world.append(STREAM, JOB)
        world.relay.heal()
        refusal = {"error": {"code": code, "message": "no filter", "retry": "no"}}
        world.relay.inject("status", f"{STREAM}.*where=", times=ALWAYS, status=status, body=refusal)

        worker = await start_worker(world, handler=Call.succeed, until_idle=True)
        await worker.ended()
        same("events", worker.events(), [JOB])
        same("the log", worker.log, "")


@scenario(libraries=LIBRARIES)
async def fields_that_the_server_cannot_look_for_are_refused(world: World) -> None:
    await world.subscribe()
    for interrupt in ({}, {"/type": "stop"}, {"type": ["stop"]}, "stop"):
        worker = await world.worker(interrupt=interrupt)
        mentions(await worker.error(), "1 to 16 fields")
