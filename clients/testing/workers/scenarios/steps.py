"""A step runs until it is recorded, once for each event, and only for the holder of the lease."""

from typing import Any
from urllib.parse import parse_qs

from ..waiting import mentions, same
from ..world import HOUR_MS, World, scenario
from .timers import keys, pending

LIBRARIES = ("threads", "asyncio", "typescript")
STREAM = "jobs/a"
JOB = {"type": "job"}


def started(name: str, event: str = "jobs@0") -> dict[str, Any]:
    return {"type": "STEP_STARTED", "stepName": name, "event": event}


def failed(name: str, error: str) -> dict[str, Any]:
    return {"type": "STEP_FAILED", "stepName": name, "event": "jobs@0", "error": error}


def finished(name: str, event: str = "jobs@0", **fields: Any) -> dict[str, Any]:
    return {"type": "STEP_FINISHED", "stepName": name, "event": event, **fields}


@scenario("stream", "whole", libraries=LIBRARIES)
async def a_retry_in_another_language_skips_a_recorded_step_and_repeats_a_failed_one(world: World) -> None:
    await world.subscribe(max_attempts=2)
    await world.append(STREAM, JOB)
    worker = await world.worker(where=JOB)
    first = await worker.next()

    assert await first.begin_step("draft")
    await first.end_step({"text": "Dear Ada"})
    assert await first.begin_step("send")
    mentions(await first.change("fail"), "scenario failure")
    first.fail()
    await worker.error()

    other = await world.worker(library="threads" if world.library == "typescript" else "typescript", where=JOB)
    second = await other.expect(JOB, attempt=2)
    assert not await second.begin_step("draft"), "the recorded step runs again"
    assert await second.begin_step("send")
    await second.end_step("sent")
    second.succeed()
    await world.drained()

    same("results", second.results, [{"text": "Dear Ada"}, "sent"])
    events = await world.read(STREAM)
    error = events[4].get("error")
    mentions(error, "scenario failure")

    first_attempt = [started("draft"), finished("draft", result={"text": "Dear Ada"}), started("send"), failed("send", error)]
    same("events", events, [JOB, *first_attempt, started("send"), finished("send", result="sent")])


@scenario(libraries=LIBRARIES)
async def a_step_belongs_to_its_event_and_reads_nothing_before_it(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    end = await world.append(STREAM, JOB)
    worker = await world.worker(where=JOB)

    first = await worker.next()
    assert await first.begin_step("answer")
    await first.end_step("one")
    first.succeed()

    second = await worker.next()
    assert world.relay.seen("/renew$", 200), "the first event is not acknowledged"
    world.relay.exchanges.clear()
    assert await second.begin_step("answer"), "the record of the first event counts for the second"
    await second.end_step("two")

    reads = [parse_qs(each.line.partition("?")[2]) for each in world.relay.seen(f"GET .*/{STREAM}")]
    same("the start of the reads", min(read["offset"][0] for read in reads), end)
    assert all("where" in read for read in reads), f"a read has no filter: {reads}"


@scenario(libraries=LIBRARIES)
async def a_step_fences_the_earlier_holder(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    stale = await (await world.worker(where=JOB)).next()
    assert await stale.begin_step("send")

    await world.revoke(STREAM)
    holder = await (await world.worker(where=JOB)).next()
    assert await holder.begin_step("send")

    assert await stale.end_step("stale"), "the earlier holder has recorded its step"
    await holder.end_step("sent")
    same("events", await world.read(STREAM), [JOB, started("send"), started("send"), finished("send", result="sent")])


@scenario(libraries=LIBRARIES)
async def a_step_that_is_recorded_just_before_the_fence_is_skipped(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    stale = await (await world.worker(where=JOB)).next()
    assert await stale.begin_step("send")

    await world.revoke(STREAM)
    holder = await (await world.worker(where=JOB)).next()
    first_read = world.relay.hold("GET .*where=", responses=True)
    holder.worker.send("step", id=holder.id, name="send")
    await first_read.reached()

    same("the error of the earlier holder", await stale.end_step("sent"), None)
    first_read.open()
    await holder.worker.until("the step", lambda: holder.results or holder.actions)
    same("results", holder.results, ["sent"])


@scenario(libraries=LIBRARIES)
async def a_step_is_recorded_after_its_output(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    await world.request("PUT", "/out")
    call = await (await world.worker(where=JOB)).next()
    assert await call.begin_step("copy")

    world.relay.inject("delay", "/(out|__ds/append)", method="POST", delay_ms=500)
    await call.write("out", "copied")
    await call.end_step()
    same("the output", await world.read("out"), ["copied"])


@scenario(libraries=LIBRARIES)
async def a_skipped_step_does_not_shift_the_keys_of_timers(world: World) -> None:
    await world.subscribe(max_attempts=3)
    await world.append(STREAM, JOB)
    worker = await world.worker(where=JOB, retry=True)

    first = await worker.next()
    assert await first.begin_step("ask")
    await first.set_timer("limit", HOUR_MS, "in the step")
    await first.end_step()
    first.retry(0)

    second = await worker.next()
    assert not await second.begin_step("ask")
    await second.set_timer("limit", HOUR_MS, "after the step")
    same("timers", await pending(world), {"limit": "after the step"})
    second.retry(0)

    third = await worker.next()
    await third.set_timer("limit", HOUR_MS, "repeated")
    same("timers after a repeated call", await pending(world), {"limit": "after the step"})
    same("keys", keys(world), {"PUT limit jobs@0/ask#0", "PUT limit jobs@0#0"})


@scenario(libraries=LIBRARIES)
async def steps_need_names_of_their_own_and_do_not_overlap(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    call = await (await world.worker(where=JOB)).next()

    for name in ("", "n" * 257):
        mentions(await call.change("step", name=name), "1 to 256")

    assert await call.begin_step("outer")
    mentions(await call.change("step", name="inner"), "another step")
    await call.end_step(1)

    mentions(await call.change("step", name="outer"), "a name of its own")
    same("events", await world.read(STREAM), [JOB, started("outer"), finished("outer", result=1)])


@scenario(libraries=LIBRARIES)
async def a_step_without_a_filter_runs_once(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, JOB)
    worker = await world.worker()

    call = await worker.next()
    assert await call.begin_step("send")
    await call.end_step("sent")
    call.succeed()

    await world.append(STREAM, "next")
    await worker.expect("next")


@scenario(libraries=LIBRARIES)
async def a_record_of_the_same_subscription_can_have_no_step(world: World) -> None:
    await world.subscribe()
    records = [finished("send", result=1), finished("send", "other@0", result=1)]
    await world.append(STREAM, *records)
    worker = await world.worker(where={"type": "STEP_FINISHED"})

    own = await worker.next()
    assert not await own.begin_step("audit"), "the records of this step would be work, without end"
    mentions(own.write_errors[0], "where")
    same("events", await world.read(STREAM), records)
    own.succeed()

    foreign = await worker.next()
    assert await foreign.begin_step("audit")


@scenario(libraries=LIBRARIES)
async def a_result_that_cannot_be_encoded_does_not_repeat_its_action(world: World) -> None:
    await world.subscribe(max_attempts=2)
    await world.append(STREAM, JOB)
    worker = await world.worker()

    first = await worker.next()
    assert await first.begin_step("send")
    error = await first.change("succeed", is_nan=True)
    assert not await first.begin_step("send"), "the action runs again in the same attempt"
    first.fail()
    await worker.error()

    events = await world.read(STREAM)
    reason = events[-1].get("error")
    assert reason, f"the record has no reason: {events}"
    same("events", events, [JOB, started("send"), finished("send", error=reason)])
    mentions(error, reason)

    other = await world.worker(library="threads" if world.library == "typescript" else "typescript")
    second = await other.expect(JOB, attempt=2)
    assert not await second.begin_step("send"), "the action runs again"
    mentions(second.write_errors[0], reason)
