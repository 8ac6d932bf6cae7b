"""Jobs outlast the tokens of their worker."""

import time

from ..api import send, status_of
from ..program import Call
from ..waiting import same, until
from ..world import SHORT_LEASE_MS, World, scenario


@scenario(has_tokens=True)
async def jobs_run_once_when_the_token_of_their_claim_ends(world: World) -> None:
    world.issue_short_tokens(5)
    await world.subscribe(SHORT_LEASE_MS, max_attempts=4)
    await world.backlog(4)
    worker = await world.worker(concurrency=8)
    await worker.take(4)
    authorization = world.relay.seen("/claim$", 200)[0].request.get("authorization") or ""

    async def is_refused() -> bool:
        response = await send(world.server, "HEAD", f"/{world.bucket}/jobs/0", token=authorization.split()[1])
        return status_of(response) == 401

    await until("the end of the token", is_refused)
    before = len(world.relay.seen("/(renew|ack)$"))
    await until("further renewals", lambda: len(world.relay.seen("/(renew|ack)$")) >= before + 3)
    worker.succeed_from_now_on()
    await world.drained()
    same("events", sorted(worker.events()), [0, 1, 2, 3])


@scenario(has_tokens=True)
async def fetches_a_token_before_the_server_refuses_the_old_one(world: World) -> None:
    await world.subscribe(SHORT_LEASE_MS)
    await world.backlog(1)
    world.issue_token(12)
    worker = await world.worker()
    await worker.next()
    fresh = f"Bearer {world.issue_token(3600)}"
    await worker.until("the new token", lambda: world.relay.exchanges[-1].request.get("authorization") == fresh)
    same("refused requests", world.relay.seen("/jobs", 401), [])


@scenario(has_tokens=True)
async def keeps_its_token_if_an_early_fetch_fails(world: World) -> None:
    await world.subscribe(SHORT_LEASE_MS)
    await world.backlog(1)
    world.issue_token(12)
    worker = await world.worker()
    await worker.next()
    assert world.token_file
    world.token_file.unlink()
    before = worker.token_calls
    await worker.until("an early fetch", lambda: worker.token_calls > before)
    await world.append("jobs/1", 1)
    worker.succeed_from_now_on()
    await world.drained()
    same("events", worker.events(), [0, 1])


@scenario(has_tokens=True)
async def a_token_that_looks_expired_causes_no_hot_loop(world: World) -> None:
    await world.subscribe()
    await world.backlog(20)
    world.issue_token(-1)
    began = time.monotonic()
    worker = await world.worker(Call.succeed, until_idle=True)
    await worker.ended()
    await world.drained()
    assert worker.token_calls <= 3 + time.monotonic() - began, f"{worker.token_calls} calls of the token function"
