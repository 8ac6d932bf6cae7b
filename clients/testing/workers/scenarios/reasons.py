"""A worker says why an event has failed."""

from ..waiting import mentions, same, until
from ..world import HOUR_MS, World, scenario

STREAM = "jobs/a"


def sent_reasons(world: World) -> list[str]:
    leases = [lease for exchange in world.relay.seen("/renew$") for lease in exchange.body["leases"]]
    return [failure["reason"] for lease in leases for failure in lease.get("failed", []) if "reason" in failure]


async def until_attempts(world: World, count: int) -> None:
    async def is_counted() -> bool:
        return await world.link(STREAM, "attempts") == count

    await until(f"attempt {count} to be counted", is_counted)


@scenario("stream", "whole")
async def the_description_and_the_dead_letter_have_the_reason(world: World) -> None:
    await world.subscribe(max_attempts=2)
    await world.append(STREAM, "bad")
    worker = await world.worker(retry=True)

    (await worker.expect("bad", attempt=1)).end("retry", after_ms=HOUR_MS, reason="rate limit")
    await until_attempts(world, 1)
    same("the reason in the description", await world.link(STREAM, "reason"), "rate limit")

    await world.end_pauses()
    (await worker.expect("bad", attempt=2)).fail()
    await world.drained("bad")

    [letter] = await world.read("dead")
    type_name = {"rust": "", "typescript": "Error: "}.get(world.library, "RuntimeError: ")
    same("the reason of the dead letter", letter.get("reason"), f"{type_name}scenario failure")


@scenario()
async def a_long_reason_is_cut(world: World) -> None:
    await world.subscribe()
    await world.append(STREAM, "bad")
    worker = await world.worker(retry=True)

    (await worker.next()).end("fail", message="long\n" + "🐻" * 2000)
    await world.drained("bad")

    reason = sent_reasons(world)[0]
    mentions(reason, "long")
    assert len(reason) <= 256, f"the reason has {len(reason)} characters"
    # A lone surrogate cannot be encoded.
    reason.encode()
