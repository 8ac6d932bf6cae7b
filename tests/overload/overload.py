#!/usr/bin/env python3
"""Gives servers with default settings, 512 MiB and 1,024 descriptors more writers and slow readers than they can serve.
None may end, nothing acknowledged may be lost, and a quiet tenant must be served throughout.

Needs root, for control groups, and ends with 69 without them. `gateway` and `nodes` also need MinIO."""

import argparse
import asyncio
import collections
import contextlib
import math
import os
import resource
import statistics
import sys
import tempfile
import time
from pathlib import Path

from limited import NoControlGroupsError, Server, free_port, running
from tenants import Load
from wire import FAILURES

ENVIRONMENT = {
    "NO_COLOR": "1",
    "AWS_ACCESS_KEY_ID": "overload",
    "AWS_SECRET_ACCESS_KEY": "overload",
    "AWS_REGION": "us-east-1",
    "AWS_EC2_METADATA_DISABLED": "true",
    "MINIO_ROOT_USER": "overload",
    "MINIO_ROOT_PASSWORD": "overload",
    "MINIO_BROWSER": "off",
    "MINIO_UPDATE": "off",
}
ANY_PORT = "127.0.0.1:0"


class Deployment:
    """Servers, and the port of their gateway."""

    def __init__(self, stack: contextlib.ExitStack, folder: Path, options: argparse.Namespace) -> None:
        self.servers: list[Server] = []
        self.port = free_port()
        self._stack = stack
        self._folder = folder
        self._options = options

    def start_single(self) -> None:
        self._start_gateway("server", ["dev", "--data-dir", str(self._folder / "data"), "--node-operations-listen", ANY_PORT])

    def start_cluster(self, is_gateway_limited: bool) -> None:
        store = f"127.0.0.1:{free_port()}"
        (self._folder / "objects" / "history").mkdir(parents=True)
        minio = [self._options.minio, "server", f"--address={store}", str(self._folder / "objects")]
        self._stack.enter_context(running("minio", minio, self._folder, {**ENVIRONMENT, "HOME": str(self._folder)}, is_limited=False))

        nodes = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        common = [f"--peer={node}" for node in nodes]
        common += ["--store=s3://history/main", f"--store-endpoint=http://{store}", "--store-path-style=true"]
        for number, node in enumerate(nodes, 1):
            self._start(f"node-{number}", ["storage-node", f"--listen={node}", f"--data-dir={self._folder}/{number}", *common])

        self._start_gateway("gateway", ["gateway", *(f"--node={node}" for node in nodes)], is_gateway_limited)

    def _start_gateway(self, name: str, arguments: list[str], is_limited: bool = True) -> None:
        self._start(name, [*arguments, f"--listen=127.0.0.1:{self.port}"], is_limited)

    def _start(self, name: str, arguments: list[str], is_limited: bool = True) -> None:
        command = [self._options.program, "--end-with", str(os.getpid()), *arguments, "--operations-listen", ANY_PORT]
        self.servers.append(self._stack.enter_context(running(name, command, self._folder, ENVIRONMENT, is_limited)))


async def watch(servers: list[Server], seconds: float) -> list[str]:
    """Returns early if a server ends."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for server in servers:
            server.sample()
            if server.process.poll() is not None:
                return [f"{server.name} has ended with {server.process.returncode}: {server.log.read_text()[-500:]}"]
        await asyncio.sleep(0.1)
    return []


async def overload(servers: list[Server], load: Load, seconds: float) -> list[str]:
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


async def verify(servers: list[Server], load: Load) -> list[str]:
    """Reads everything back as fast as the servers can. Returns the faults."""
    watching = asyncio.create_task(watch(servers, math.inf))
    try:
        await load.verify()
    except FAILURES as error:
        return [f"the check of the appends has failed: {error!r}", *await watch(servers, 1)]
    finally:
        watching.cancel()
    return []


def report(servers: list[Server], load: Load) -> None:
    for server in servers:
        print(f"{server.name}: at most {server.peak_memory_bytes >> 20} MiB and {server.peak_descriptors} descriptors")

    print("greedy tenant:", ", ".join(f"{outcome}: {count}" for outcome, count in sorted(load.outcomes.items())))
    seconds = load.quiet_seconds or [0.0]
    print(f"quiet tenant: {len(seconds)} answers, median {statistics.median(seconds):.2f} s, slowest {max(seconds):.2f} s", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("deployments", nargs="+", choices=["single", "gateway", "nodes"])
    parser.add_argument("--seconds", type=int, default=600)
    parser.add_argument("--minio", default="minio", metavar="PROGRAM")
    options = parser.parse_args()

    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))

    for name in options.deployments:
        with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
            deployment = Deployment(stack, Path(folder), options)
            try:
                if name == "single":
                    deployment.start_single()
                else:
                    # A small gateway protects its nodes. One without limits lets much more through.
                    deployment.start_cluster(is_gateway_limited=name == "gateway")
            except NoControlGroupsError as error:
                print(f"overload: not run, because this user cannot limit memory: {error}")
                return 69

            # Idle readers cost a node nothing.
            load = Load(deployment.port, has_proxies=name != "nodes")
            faults = asyncio.run(overload(deployment.servers, load, options.seconds))

        if faults:
            for fault, count in collections.Counter(faults).most_common(10):
                print(f"{count} times: {fault}")
            print(f"overload: {name} failed")
            return 1

    print(f"overload: {len(options.deployments)} passed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
