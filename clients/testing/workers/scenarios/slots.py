"""A worker claims as much as it can begin, and waits cheaply."""

from ..program import Call
from ..waiting import same, until
from ..world import HOUR_MS, World, scenario


@scenario()
async def uses_free_slots_after_a_backlog(world: World) -> None:
    await world.subscribe()
    await world.backlog(2)
    worker = await world.worker(concurrency=16)
    await worker.take(2)
    await world.append("jobs/new", "new")
    await worker.expect("new")
    worker.succeed_from_now_on()
    await world.drained()


@scenario()
async def leaves_to_others_what_it_cannot_begin(world: World) -> None:
    await world.subscribe()
    await world.backlog(6)
    first = await world.worker(concurrency=2)
    calls = await first.take(2)
    calls[0].succeed()
    await first.next()
    second = await world.worker(concurrency=8)
    await second.take(3)
    same("events", sorted(first.events() + second.events()), list(range(6)))


@scenario()
async def gives_back_what_an_overdue_claim_brings_to_a_full_worker(world: World) -> None:
    await world.subscribe()
    await world.backlog(4)
    overdue = world.relay.hold("/claim$", responses=True, times=1)
    first = await world.worker(concurrency=2)
    await first.take(2)
    overdue.open()
    second = await world.worker(concurrency=8)
    await second.take(2)
    same("events", sorted(first.events() + second.events()), list(range(4)))


@scenario("stream", "whole")
async def keeps_the_order_of_each_stream(world: World) -> None:
    await world.subscribe()
    for name in "abcd":
        await world.append(f"jobs/{name}", *range(5))
    worker = await world.worker(concurrency=3, until_idle=True)
    same("the first events", [call.data for call in await worker.take(3)], [0, 0, 0])
    worker.succeed_from_now_on()
    await worker.ended()
    for name in "abcd":
        same(name, [call.data for call in worker.calls if call.stream == f"jobs/{name}"], list(range(5)))
    await world.drained()


@scenario()
async def idle_workers_do_not_race_for_a_job(world: World) -> None:
    workers = 3
    jobs = 10

    def are_idle() -> bool:
        return world.relay.in_flight("/wait$") == workers

    await world.subscribe()
    for _ in range(workers):
        await world.worker(Call.succeed, concurrency=4)
    await until("one wait of each worker", are_idle)
    before = len(world.relay.exchanges)
    for number in range(jobs):
        await world.append(f"jobs/{number}", number)
        await world.drained()
        await until("one wait of each worker", are_idle)
    requests = len(world.relay.exchanges) - before
    assert requests <= 6 * jobs, f"{jobs} jobs took {requests} requests"
    same("reads of the wake stream", world.relay.seen("/wakes"), [])


@scenario("stream", "whole")
async def until_idle_takes_work_that_came_during_its_last_lease(world: World) -> None:
    await world.subscribe()
    await world.append("jobs/a", "first")
    worker = await world.worker(concurrency=4, until_idle=True)
    await worker.expect("first")
    await world.append("jobs/a", "second")
    await world.append("jobs/b", "third")
    worker.succeed_from_now_on()
    await worker.ended()
    same("events", sorted(worker.events()), ["first", "second", "third"])


@scenario("stream", "whole")
async def until_idle_does_not_wait_for_a_paused_event(world: World) -> None:
    await world.subscribe(max_attempts=3)
    await world.backlog(3)
    worker = await world.worker(lambda call: call.succeed() if call.data else call.retry(HOUR_MS), until_idle=True)
    await worker.ended()
    same("events", sorted(worker.events()), [0, 1, 2])


@scenario()
async def handles_nothing_beyond_the_tail_of_its_claim(world: World) -> None:
    await world.subscribe()
    await world.append("jobs/a", "bad", "good")
    worker = await world.worker(retry=True)
    (await worker.expect("bad")).fail()
    worker.succeed_from_now_on()
    await world.drained("bad")
    await world.request("POST", "/__ds/subscriptions/jobs/replay", {})
    await worker.take(2)
    await world.append("jobs/a", "last")
    await worker.expect("last")
    same("events", worker.events(), ["bad", "good", "bad", "last"])
