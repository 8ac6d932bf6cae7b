"""The writer of a lease stores the output of its events, and is fenced with the lease."""

import json

from ..api import status_of
from ..relay import ALWAYS
from ..waiting import same, until
from ..world import SHORT_LEASE_MS, World, scenario

APPENDS = "/(out|__ds/append)"


def producers(world: World) -> list[tuple[str, int, int]]:
    """The id, epoch and sequence number of each append that workers have sent."""
    found = []
    for exchange in world.relay.seen(f"POST .*{APPENDS}"):
        if "__ds/append" in exchange.line:
            sent = [json.loads(line)["producer"] for line in exchange.request.body.splitlines() if line]
        else:
            sent = [{name: exchange.request.get(f"producer-{name}") for name in ("id", "epoch", "seq")}]
        found += [(each["id"], int(each["epoch"]), int(each["seq"])) for each in sent]
    return found


@scenario("stream", "whole")
async def the_events_of_a_lease_share_a_writer(world: World) -> None:
    await world.subscribe()
    await world.append("jobs/a", 0, 1, 2)
    worker = await world.worker()
    for number in range(3):
        call = await worker.expect(number)
        same("the error of a write", await call.write("out", number, finish=number == 1), None)
        call.succeed()
    await world.drained()
    same("output", await world.read("out"), [0, 1, 2])
    claim = world.relay.claim_of("jobs/a")
    expected = {(claim["streams"][0]["producer_id"], claim["generation"], sequence) for sequence in range(3)}
    same("producers", set(producers(world)), expected)


@scenario("stream", "whole")
async def sources_and_later_leases_lose_no_output(world: World) -> None:
    await world.subscribe()
    await world.backlog(2)
    worker = await world.worker(concurrency=2)
    for call in await worker.take(2):
        await call.write("out", call.data)
        await call.write("copy", call.data)
        call.succeed()
    await world.drained()
    world.relay.inject("drop-after", APPENDS, method="POST")
    await world.append("jobs/0", 2)
    call = await worker.expect(2)
    await call.write("out", 2)
    call.succeed()
    await world.drained()
    same("output", sorted(await world.read("out")), [0, 1, 2])
    same("the second target", sorted(await world.read("copy")), [0, 1])


@scenario()
async def an_event_is_done_only_when_its_output_is_stored(world: World) -> None:
    await world.subscribe(SHORT_LEASE_MS)
    await world.backlog(1)
    gate = world.relay.hold(f"POST .*{APPENDS}")
    worker = await world.worker()
    call = await worker.next()
    await call.write("out", "answer")
    call.succeed()
    await gate.reached()
    await world.renewals(1)
    assert await world.link("jobs/0", "acked_offset"), "the event is acknowledged"
    gate.open()
    await world.drained()
    same("output", await world.read("out"), ["answer"])


@scenario()
async def a_failed_flush_fails_the_event(world: World) -> None:
    await world.subscribe()
    await world.backlog(1)
    refusal = {"error": {"code": "forbidden", "message": "scripted", "retry": "no"}}
    world.relay.inject("status", APPENDS, ALWAYS, status=403, body=refusal)
    worker = await world.worker(retry=True)
    call = await worker.next()
    await call.write("out", "answer")
    call.succeed()
    await world.drained(0)
    await worker.stop()


@scenario()
async def the_next_holder_fences_the_writer(world: World) -> None:
    await world.subscribe()
    await world.backlog(1)
    first = await world.worker()
    stale = await first.next()
    await stale.write("out", "first", finish=True)
    await world.revoke("jobs/0")
    second = await world.worker(via=world.server)
    holder = await second.next()
    await holder.write("out", "second", finish=True)
    assert await stale.write("out", "stale", finish=True), "the stale write has succeeded"
    await stale.lost()
    stale.succeed()
    await holder.write("out", "third")
    holder.succeed()
    await world.drained()
    await first.stop()
    same("output", await world.read("out"), ["first", "second", "third"])
    same("epochs of the first holder", len({epoch for _, epoch, _ in producers(world)}), 1)


@scenario()
async def a_writer_sends_nothing_after_the_loss(world: World) -> None:
    await world.subscribe(SHORT_LEASE_MS)
    await world.backlog(1)
    await world.request("PUT", "/out")
    world.relay.inject("status", APPENDS, ALWAYS, status=503)
    worker = await world.worker()
    call = await worker.next()
    await call.write("out", "retried")
    await until("an append", lambda: world.relay.seen(APPENDS))
    await world.revoke("jobs/0")
    await call.lost()
    assert await call.write("out", "late", finish=True), "the late write has succeeded"
    call.succeed()
    again = await worker.expect(0)
    world.relay.heal()
    await world.renewals(1)
    again.succeed()
    await worker.stop()
    same("output", await world.read("out"), [])


@scenario("stream", "whole")
async def a_job_that_has_finished_its_streams_is_done_after_a_crash(world: World) -> None:
    await world.subscribe(max_attempts=2)
    await world.backlog(1)
    first = await world.worker()
    call = await first.next()
    for target in ("jobs/0", "out"):
        same("the error of a close", await call.write(target, {"attempt": 1}, close=True), None)
    await world.crash(first, "jobs/0")

    second = await world.worker()
    again = await second.expect(0)
    for target in ("jobs/0", "out"):
        same("the error of a repeat", await again.write(target, "progress", finish=True), None)
        same("the error of a second close", await again.write(target, {"attempt": 2}, close=True), None)
    again.succeed()
    output = await second.expect({"attempt": 1})
    output.succeed()

    await world.drained()
    same("the job", await world.read("jobs/0"), [0, {"attempt": 1}])
    same("output", await world.read("out"), [{"attempt": 1}])


@scenario()
async def output_is_not_dropped_if_another_client_has_closed_the_stream(world: World) -> None:
    await world.subscribe(max_attempts=2)
    await world.backlog(1)
    first = await world.worker()
    call = await first.next()
    await call.write("out", "begun", finish=True)
    await world.close("out")
    await world.crash(first, "jobs/0")

    second = await world.worker(retry=True)
    again = await second.expect(0)
    assert await again.write("out", "more", finish=True), "the write has succeeded"
    again.succeed()
    await world.drained(0)


@scenario()
async def a_first_attempt_fails_at_a_stream_that_an_earlier_event_has_finished(world: World) -> None:
    await world.subscribe()
    await world.backlog(1)
    worker = await world.worker(retry=True)
    call = await worker.expect(0)
    await call.write("out", "first", close=True)
    call.succeed()
    await world.drained()

    await world.append("jobs/0", 1)
    call = await worker.expect(1)
    assert await call.write("out", "second", finish=True), "the write has succeeded"
    call.succeed()
    await world.drained(1)


@scenario("deleted", "replaced")
async def output_for_a_deleted_job_reaches_no_stream_of_its_name(world: World) -> None:
    await world.subscribe()
    await world.backlog(1)
    worker = await world.worker(retry=True)
    call = await worker.expect(0)
    await world.request("DELETE", "/jobs/0")
    if world.variant == "replaced":
        await world.request("PUT", "/jobs/0", [1])

    error = await call.write("jobs/0", "result", finish=True)
    assert error and "was deleted" in error, f"the write has ended with {error}"
    call.succeed()

    if world.variant == "replaced":
        (await worker.expect(1)).succeed()
        same("the new job", await world.read("jobs/0"), [1])
    else:
        same("the status of the job", status_of(await world.attempt("GET", "/jobs/0")), 404)
    await world.drained()


@scenario()
async def output_reaches_a_job_that_has_grown_since_the_claim(world: World) -> None:
    await world.subscribe()
    await world.backlog(1)
    worker = await world.worker()
    call = await worker.expect(0)
    await world.append("jobs/0", 1)

    same("the error of a write", await call.write("jobs/0", 2, finish=True), None)
    same("the job", await world.read("jobs/0"), [0, 1, 2])
