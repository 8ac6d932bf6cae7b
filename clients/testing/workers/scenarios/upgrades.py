"""At an older gateway, a new option is an error that names the cause."""

from ..program import Call
from ..servers import status_of
from ..waiting import mentions, same
from ..world import SUBSCRIPTION, World, scenario


@scenario("older")
async def attempt_writer_and_pause_ask_for_an_upgrade(world: World) -> None:
    await world.subscribe(max_attempts=4)
    await world.backlog(1)
    worker = await world.worker()
    call = await worker.next()
    mentions(call.attempt_error, "upgrade")
    mentions(await call.write("out", "answer"), "upgrade")
    call.retry(1000)
    mentions(await worker.error(), "upgrade")
    assert await world.link("jobs/0", "acked_offset"), "the cursor has moved"


@scenario("older")
async def from_start_and_update_ask_for_an_upgrade(world: World) -> None:
    mentions(await world.call("create", {"pattern": "jobs/*", "from": "start"}), "upgrade")
    same("the status", status_of(await world.attempt("GET", SUBSCRIPTION)), 404)
    await world.subscribe()
    mentions(await world.call("update", {"description": "mail"}), "upgrade")


@scenario("older")
async def an_idle_worker_polls(world: World) -> None:
    await world.subscribe()
    worker = await world.worker(Call.succeed)
    await worker.until("three claims", lambda: len(world.relay.seen("/claim$")) >= 3)
    await world.backlog(1)
    await world.drained()
    claims = [each["ms"] for each in world.relay.state.requests if each["path"].endswith("/claim")]
    assert len(claims) <= 4 + (claims[-1] - claims[0]) / 500, f"claims at {claims} ms"
    same("reads of the wake stream", world.relay.seen("/wakes"), [])
