"""A failure belongs to its event, and to no other."""

import time

from ..program import Call
from ..relay import ALWAYS
from ..waiting import mentions, same, until
from ..world import HOUR_MS, World, scenario


@scenario()
async def a_failure_does_not_blame_streams_that_are_still_read(world: World) -> None:
    await world.subscribe()
    await world.backlog(8)
    reads = world.relay.hold("GET .*/jobs/[1-7]")
    worker = await world.worker(concurrency=8)
    (await worker.expect(0)).fail()
    # The worker also renews an empty list of leases if its claim is slow.
    await until("the report of the failure", lambda: any(each.body["leases"] for each in world.relay.seen("/renew$")))
    worker.succeed_from_now_on()
    reads.open()
    mentions(await worker.error(), "scenario failure")
    same("events", sorted(worker.events() + await world.rest(0)), list(range(8)))


@scenario("stream", "whole")
async def an_exception_ends_the_worker_and_blames_only_its_event(world: World) -> None:
    await world.subscribe()
    await world.append("jobs/a", "a1", "a2")
    await world.append("jobs/b", "b1", "bad", "b3")
    worker = await world.worker(concurrency=2)
    calls = await worker.take(2)
    calls[1].succeed()
    (await worker.expect("bad")).fail()
    worker.succeed_from_now_on()
    mentions(await worker.error(), "scenario failure")
    same("events", sorted(worker.events() + await world.rest("bad")), ["a1", "a2", "b1", "b3", "bad"])


@scenario("stream", "whole")
async def with_retry_the_worker_logs_and_counts_attempts(world: World) -> None:
    await world.subscribe(max_attempts=3)
    await world.append("jobs/a", "good", "flaky", "bad", "last")
    worker = await world.worker(retry=True)
    (await worker.expect("good", attempt=1)).succeed()
    (await worker.expect("flaky", attempt=1)).fail()
    (await worker.expect("flaky", attempt=2)).succeed()
    for attempt in (1, 2, 3):
        (await worker.expect("bad", attempt)).fail()
    (await worker.expect("last", attempt=1)).succeed()
    await world.drained("bad")
    await worker.stop()
    for word in ("jobs/a", "attempt", "scenario failure"):
        mentions(worker.log, word)


@scenario("stream", "whole")
async def retry_names_the_pause_of_its_stream_only(world: World) -> None:
    await world.subscribe(max_attempts=4)
    await world.append("jobs/a", "busy", "later")
    worker = await world.worker()
    (await worker.expect("busy", attempt=1)).retry(300)
    call = await worker.expect("busy", attempt=2)
    call.retry(HOUR_MS)
    await world.append("jobs/b", "other")
    (await worker.expect("other", attempt=1)).succeed()
    pause_ms = await world.link("jobs/a", "retry_at") - time.time() * 1000
    assert 0.9 * HOUR_MS < pause_ms < 1.1 * HOUR_MS, f"the pause is {pause_ms} ms"
    await world.end_pauses()
    (await worker.expect("busy", attempt=3)).succeed()
    (await worker.expect("later", attempt=1)).succeed()
    await world.drained()


@scenario()
async def a_pause_of_more_than_a_day_is_an_error(world: World) -> None:
    await world.subscribe(max_attempts=3)
    await world.backlog(1)
    worker = await world.worker(lambda call: call.retry(25 * HOUR_MS))
    assert await worker.error(), "the pause was accepted"
    same("refused reports", world.relay.seen("/renew$", 400), [])
    same("attempts", await world.link("jobs/0", "attempts"), 1)


@scenario("stream", "whole")
async def restarts_during_an_outage_of_a_dependency_make_no_dead_letter(world: World) -> None:
    await world.subscribe(max_attempts=None)
    await world.append("jobs/a", 1, 2, 3)
    worker = await world.worker(Call.fail)
    await worker.error()
    recovery = time.monotonic() + 9
    while worker.exit:
        worker = await world.worker(lambda call: call.fail() if time.monotonic() < recovery else call.succeed())
        await until("a failure, or the last event", lambda: world.workers[-1].exit or 3 in world.workers[-1].events())
    await world.drained()
    same("events", worker.events(), [1, 2, 3])


@scenario("stream", "whole")
async def a_worker_continues_after_events_that_are_lost_for_good(world: World) -> None:
    await world.subscribe()
    after_gap = await world.append("jobs/a", "lost")
    await world.append("jobs/a", "intact")
    refusal = {"error": {"code": "history_damaged", "message": "scripted", "retry": "no"}}
    headers = {"stream-lost": "true", "stream-next-offset": after_gap}
    world.relay.inject("status", r"/jobs/a\?", status=500, headers=headers, body=refusal)

    worker = await world.worker()
    call = await worker.expect("intact", attempt=1)
    same("the mark of the gap", call.after_trim, True)
    call.succeed()

    await world.drained()
    await worker.stop()
    mentions(worker.log, "are lost")


async def outage(world: World, path: str, seconds: float) -> None:
    """Refuses matching requests until the worker has tried for this time."""
    before = len(world.relay.seen(path))
    world.relay.inject("status", path, ALWAYS, status=503)
    await world.append("jobs/a", "delayed")
    await until("a refused request", lambda: len(world.relay.seen(path)) > before)
    end = time.monotonic() + seconds
    await world.workers[0].until("the end of the outage", lambda: time.monotonic() > end)


@scenario()
async def with_retry_the_worker_outlasts_an_outage_of_the_server(world: World) -> None:
    await world.subscribe()
    worker = await world.worker(Call.succeed, retry=True, retry_for_ms=1500)
    await worker.until("a wait", lambda: world.relay.in_flight("/wait$"))
    await outage(world, "/", seconds=4)
    world.relay.heal()
    await worker.expect("delayed", attempt=1)
    await world.drained()


@scenario()
async def with_retry_a_failed_read_blames_no_event(world: World) -> None:
    await world.subscribe()
    worker = await world.worker(Call.succeed, retry=True, retry_for_ms=1500, concurrency=2)
    await outage(world, r"/jobs/a\?", seconds=4)
    await world.append("jobs/b", "other")
    await worker.expect("other")
    world.relay.heal()
    await worker.expect("delayed", attempt=1)
    await world.drained()


@scenario()
async def only_the_event_that_crashes_workers_becomes_a_dead_letter(world: World) -> None:
    await world.subscribe(max_attempts=2)
    await world.append("jobs/a", "first", "second", "fatal", "last")

    # The first crash is blamed on the first event, so the next worker acknowledges each event before it goes on.
    for healthy in (["first", "second"], ["first", "second"], []):
        worker = await world.worker()
        for data in healthy:
            (await worker.expect(data)).succeed()
        await worker.expect("fatal")
        await world.crash(worker, "jobs/a")

    same("later events", await world.rest("fatal"), ["last"])
