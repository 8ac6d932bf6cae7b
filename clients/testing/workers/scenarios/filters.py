"""`where` selects the events for the handler."""

from ..program import Call
from ..waiting import same
from ..world import World, scenario

QUESTION = {"type": "question"}
ANSWER = {"type": "answer"}


@scenario("stream", "whole")
async def skipped_events_are_acknowledged_before_the_handler_begins(world: World) -> None:
    await world.subscribe()
    offset = await world.append("jobs/a", ANSWER, "text", 7, None, ["type"], {})
    await world.append("jobs/a", {**QUESTION, "n": 1}, ANSWER)
    await world.append("jobs/b", ANSWER)
    world.relay.inject("delay", "/(renew|ack)$", 2, delay_ms=300)
    worker = await world.worker(where=QUESTION)
    call = await worker.expect({**QUESTION, "n": 1})
    same("the cursor", await world.link("jobs/a", "acked_offset"), offset)
    call.succeed()
    await world.drained()
    same("calls", len(worker.calls), 1)


@scenario()
async def a_skipped_event_is_never_blamed(world: World) -> None:
    await world.subscribe(max_attempts=2)
    await world.append("jobs/a", ANSWER, QUESTION, ANSWER)
    worker = await world.worker(Call.fail, where=QUESTION, retry=True)
    await world.drained(QUESTION)
    same("attempts", [call.attempt for call in worker.calls], [1, 2])


@scenario()
async def a_gap_passes_to_the_next_handled_event(world: World) -> None:
    await world.subscribe()
    offset = await world.append("jobs/a", QUESTION)
    await world.append("jobs/a", ANSWER, QUESTION, QUESTION)
    reads = world.relay.hold("GET .*/jobs/a")
    worker = await world.worker(Call.succeed, where=QUESTION, until_idle=True)
    await reads.reached()
    await world.request("DELETE", f"/jobs/a?before={offset}")
    reads.open()
    await worker.ended()
    same("after_trim", [bool(call.after_trim) for call in worker.calls], [True, False])


@scenario("stream", "whole")
async def a_snapshot_replaces_no_stored_event(world: World) -> None:
    await world.subscribe()
    cut = await world.append("jobs/a", 1)
    end = await world.append("jobs/a", 2, 3)
    await world.append("jobs/a", 4)
    await world.request("PUT", f"/jobs/a/snapshot/{end}", {"sum": 6})

    reads = world.relay.hold("GET .*/jobs/a")
    worker = await world.worker(Call.succeed, until_idle=True)
    await reads.reached()
    await world.request("DELETE", f"/jobs/a?before={cut}")
    reads.open()
    await worker.ended()

    same("events", worker.events(), [2, 3, 4])
    same("after_trim", [bool(call.after_trim) for call in worker.calls], [True, False, False])


@scenario()
async def records_of_steps_are_work_only_if_they_are_selected(world: World) -> None:
    await world.subscribe()
    records = [
        {"type": "STEP_STARTED", "stepName": "send", "event": "jobs@0"},
        {"type": "STEP_FAILED", "stepName": "send", "event": "jobs@0", "error": "refused"},
        {"type": "STEP_FINISHED", "stepName": "send", "event": "other@17", "result": 1},
    ]
    similar = [
        {"type": "STEP_STARTED", "stepName": "of an agent"},
        {"type": "STEP_FINISHED", "event": "ada@example.com"},
        {"type": "STEP_FAILED", "event": 17},
        {"type": "question", "event": "jobs@0"},
    ]
    await world.append("jobs/a", *records, *similar)
    same("events without a filter", await world.rest(), similar)

    await world.append("jobs/a", *records)
    worker = await world.worker(Call.succeed, where={"type": "STEP_FINISHED"})
    await world.drained()
    same("selected events", worker.events(), records[2:])
