#!/usr/bin/env python3
"""Gives servers with default settings, 512 MiB and 1,024 descriptors more writers and slow readers than they can serve.
None may end, nothing acknowledged may be lost, and a quiet tenant must be served throughout.

Needs root, for control groups, and ends with 69 without them. `gateway` and `nodes` also need MinIO."""

import argparse
import asyncio
import collections
import math
import resource
import statistics
import sys
import time
from pathlib import Path

from limited import Deployment, NoControlGroupsError, Usage
from tenants import Load
from wire import FAILURES


async def watch(servers: list[Usage], seconds: float) -> list[str]:
    """Returns early if a server ends."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for server in servers:
            server.sample()
            if server.process.child.poll() is not None:
                return [f"a server has ended:{server.process.report()}"]
        await asyncio.sleep(0.1)
    return []


async def overload(servers: list[Usage], load: Load, seconds: float) -> list[str]:
    """Returns the faults."""
    await load.prepare()

    clients = [asyncio.create_task(client) for client in load.clients()]
    faults = await watch(servers, seconds)
    faults += [f"a client has failed: {client.exception()!r}" for client in clients if client.done()]
    for client in clients:
        client.cancel()
    await asyncio.wait(clients)

    if not faults:
        faults += await verify(servers, load)
    report(servers, load)

    if not any(outcome.endswith("503") for outcome in load.outcomes):
        faults.append("the load was no overload")
    return faults + load.faults


async def verify(servers: list[Usage], load: Load) -> list[str]:
    """Reads everything back as fast as the servers can. Returns the faults."""
    watching = asyncio.create_task(watch(servers, math.inf))
    try:
        await load.verify()
    except FAILURES as error:
        return [f"the check of the appends has failed: {error!r}", *await watch(servers, 1)]
    finally:
        watching.cancel()
    return []


def report(servers: list[Usage], load: Load) -> None:
    for server in servers:
        print(f"{server.process.name}: at most {server.peak_memory_bytes >> 20} MiB and {server.peak_descriptors} descriptors")

    print("greedy tenant:", ", ".join(f"{outcome}: {count}" for outcome, count in sorted(load.outcomes.items())))
    seconds = load.quiet_seconds or [0.0]
    print(f"quiet tenant: {len(seconds)} answers, median {statistics.median(seconds):.2f} s, slowest {max(seconds):.2f} s", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path)
    parser.add_argument("deployments", nargs="+", choices=["single", "gateway", "nodes"])
    parser.add_argument("--seconds", type=int, default=600)
    parser.add_argument("--minio", type=Path, default="minio", metavar="PROGRAM")
    options = parser.parse_args()

    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))

    for name in options.deployments:
        with Deployment(options.program) as deployment:
            try:
                if name == "single":
                    gateway = deployment.start_single()
                else:
                    # A small gateway protects its nodes. One without limits lets much more through.
                    gateway = deployment.start_cluster(options.minio, is_gateway_limited=name == "gateway")
            except NoControlGroupsError as error:
                print(f"overload: not run, because this user cannot limit memory: {error}")
                return 69

            port = int(gateway.rpartition(":")[2])
            # Idle readers cost a node nothing.
            load = Load(port, has_proxies=name != "nodes")
            faults = asyncio.run(overload(deployment.servers(), load, options.seconds))

        if faults:
            for fault, count in collections.Counter(faults).most_common(10):
                print(f"{count} times: {fault}")
            print(f"overload: {name} failed")
            return 1

    print(f"overload: {len(options.deployments)} passed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
