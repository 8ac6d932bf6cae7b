"""Takes a zone of Compose away as a power cut does, and brings it back."""

import asyncio
import subprocess

from workers.waiting import until

from .monitor import query

NETWORK = "ursula_default"
RETURN_SECONDS_MAX = 120


async def lose(seconds: float) -> list[str]:
    """Returns the services of the zone, when they are in service again."""
    # The harder case: another gateway must begin to wake the workers.
    gateway, *_ = await query("ursula_gateway_subscriptions > 0")
    services = ["storage-node-1", gateway]
    containers = {service: await container_of(service) for service in services}
    # First the network, so that no peer is told that its connections have ended.
    await asyncio.gather(*(docker("network", "disconnect", NETWORK, container) for container in containers.values()))
    await docker("kill", *containers.values())
    print(f"{' and '.join(services)} are lost", flush=True)

    async def is_noticed() -> bool:
        return set(await query('ALERTS{alertname="TargetDown", alertstate="firing"}')) == set(services)

    await asyncio.sleep(seconds)
    await until("the alert TargetDown", is_noticed)
    for service, container in containers.items():
        await docker("network", "connect", "--alias", service, NETWORK, container)
    await docker("start", *containers.values())

    async def is_back() -> bool:
        states = await query('min by (server) (haproxy_server_status{state="UP"})', "server")
        return all(states.get(service) for service in services)

    await until("the return of the zone", is_back, RETURN_SECONDS_MAX)
    print(f"{' and '.join(services)} are back", flush=True)
    return services


async def container_of(service: str) -> str:
    return await docker("ps", "--quiet", "--filter", f"label=com.docker.compose.service={service}")


async def docker(*arguments: str) -> str:
    output = await asyncio.to_thread(subprocess.check_output, ["docker", *arguments], text=True)
    return output.strip()
