"""A worker renews and ends its leases together, and tells a handler when its lease is lost."""

from ..waiting import same, until
from ..world import SHORT_LEASE_MS, World, scenario


@scenario()
async def one_request_renews_all_leases_with_what_is_done(world: World) -> None:
    await world.subscribe(SHORT_LEASE_MS)
    await world.backlog(7)
    offset = await world.append("jobs/a", "done")
    await world.append("jobs/a", "slow")
    worker = await world.worker(concurrency=8)
    calls = await worker.take(8)
    calls[-1].succeed()
    await worker.expect("slow")
    await world.renewals(4)
    same("leases in the last renewals", [len(each.body["leases"]) for each in world.relay.seen("/renew$")[-3:]], [8] * 3)
    same("the cursor", await world.link("jobs/a", "acked_offset"), offset)
    worker.succeed_from_now_on()
    await world.drained()
    same("calls", len(worker.calls), 9)
    same("requests for single leases", world.relay.seen("/(ack|release)$"), [])


@scenario("whole")
async def a_job_may_take_longer_than_the_lease_time(world: World) -> None:
    await world.subscribe(SHORT_LEASE_MS)
    await world.backlog(1)
    worker = await world.worker()
    call = await worker.next()
    await world.renewals(4)
    call.succeed()
    await world.drained()
    assert not call.is_lost


@scenario()
async def ends_that_queue_share_a_request(world: World) -> None:
    await world.subscribe()
    await world.backlog(12)
    worker = await world.worker(concurrency=13)
    calls = await worker.take(12)
    gate = world.relay.hold("/renew$")
    calls[0].succeed()
    await gate.reached()
    for call in calls[1:]:
        call.succeed()
    await world.append("jobs/new", "new")
    await worker.expect("new")
    gate.open()
    worker.succeed_from_now_on()
    await world.drained()
    sizes = [len(each.body["leases"]) for each in world.relay.seen("/renew$")]
    assert len(sizes) <= 6, f"the requests had {sizes} leases"


@scenario()
async def a_hanging_renewal_does_not_cost_the_leases(world: World) -> None:
    await world.subscribe(SHORT_LEASE_MS * 3 // 2)
    await world.backlog(2)
    world.relay.hold("/renew$", times=1)
    worker = await world.worker(concurrency=2)
    calls = await worker.take(2)
    await world.renewals(3)
    worker.succeed_from_now_on()
    await world.drained()
    assert not any(call.is_lost for call in calls)


@scenario()
async def an_end_is_retried_while_the_lease_lasts(world: World) -> None:
    await world.subscribe()
    await world.backlog(1)
    world.relay.inject("status", "/renew$", 3, status=503, headers={"retry-after": "1"})
    world.relay.inject("drop-before", "/renew$")
    world.relay.inject("drop-after", "/renew$")
    worker = await world.worker(until_idle=True, retry_for_ms=2000)
    worker.succeed_from_now_on()
    await worker.ended()
    await world.drained()
    same("events", worker.events(), [0])


@scenario()
async def a_fenced_handler_is_told_and_the_worker_goes_on(world: World) -> None:
    await world.subscribe(SHORT_LEASE_MS)
    await world.backlog(2)
    await world.append("jobs/0", "later")
    worker = await world.worker(concurrency=2)
    fenced, other = await worker.take(2)
    await world.revoke("jobs/0")
    await fenced.lost()
    fenced.succeed()
    await worker.expect(0)
    worker.succeed_from_now_on()
    await world.drained()
    same("later events", worker.events()[2:], [0, "later"])
    assert not other.is_lost


@scenario("stream", "whole")
async def a_handler_is_told_when_the_server_is_unreachable(world: World) -> None:
    await world.subscribe(SHORT_LEASE_MS, max_attempts=3)
    await world.backlog(1)
    worker = await world.worker()
    call = await worker.next()
    gate = world.relay.hold("")
    await call.lost()
    await until("the server to end the lease", lambda: world.link("jobs/0", "attempts"))
    call.succeed()
    gate.open()
    (await worker.expect(0, attempt=2)).succeed()
    await world.drained()
