"""An orderly stop is no attempt, and repeats nothing."""

from ..waiting import same
from ..world import SHORT_LEASE_MS, World, scenario


@scenario("stream", "whole")
async def a_stop_finishes_the_current_events(world: World) -> None:
    await world.subscribe()
    for name in "abc":
        await world.append(f"jobs/{name}", f"{name}1", f"{name}2")
    worker = await world.worker(concurrency=2)
    await worker.take(2)
    await worker.ask_to_stop()
    worker.succeed_from_now_on()
    await worker.ended()
    same("calls", len(worker.calls), 2)
    same("events", sorted(worker.events() + await world.rest()), ["a1", "a2", "b1", "b2", "c1", "c2"])


@scenario()
async def a_stopping_worker_renews_its_leases(world: World) -> None:
    await world.subscribe(SHORT_LEASE_MS)
    await world.backlog(1)
    worker = await world.worker()
    call = await worker.next()
    await worker.ask_to_stop()
    await world.renewals(2)
    call.succeed()
    await worker.ended()
    await world.drained()


@scenario("stream", "whole", libraries=("asyncio", "typescript"))
async def a_cancelled_handler_is_no_attempt(world: World) -> None:
    await world.subscribe()
    await world.backlog(1)
    worker = await world.worker()
    await worker.next()
    await worker.ask_to_stop("cancel")
    await worker.ended()
    same("events", await world.rest(), [0])


async def stop_during_a_claim(world: World, command: str) -> None:
    await world.subscribe()
    await world.backlog(3)
    gate = world.relay.hold("/claim$", responses=True)
    worker = await world.worker(concurrency=3)
    await gate.reached()
    await worker.ask_to_stop(command)
    gate.open()
    await worker.ended()
    same("events after the stop", worker.events(), [])
    same("events", sorted(await world.rest()), [0, 1, 2])


@scenario("stream", "whole")
async def a_stop_returns_the_leases_of_a_claim_in_flight(world: World) -> None:
    await stop_during_a_claim(world, "stop")


@scenario(libraries=("asyncio",))
async def a_cancellation_returns_the_leases_of_a_claim_in_flight(world: World) -> None:
    await stop_during_a_claim(world, "cancel")


@scenario()
async def a_stop_aborts_the_wait_for_work(world: World) -> None:
    await world.subscribe()
    gate = world.relay.hold("/wait$")
    worker = await world.worker()
    await gate.reached()
    await worker.stop()
