"""Starts servers, signs their tokens, and sends requests without a client library."""

import asyncio
import base64
import contextlib
import hmac
import json
import os
import re
import secrets
import subprocess
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from faulty_proxy import Message, address, has_body, read_body, read_head

from .waiting import until

ROOT = Path(__file__).resolve().parents[3]
PROGRAMS = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "debug"
URSULA = os.environ.get("URSULA_PROGRAM", str(PROGRAMS / "ursula"))
ANY_PORT = "127.0.0.1:0"
SECRET = secrets.token_bytes(32)
# The server accepts a token for this time after its `exp`.
CLOCK_ALLOWANCE_SECONDS = 90
START_SECONDS = 180


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def sign(seconds: float, *permissions: str) -> str:
    """A token that expires after this time, with the permissions of a worker and the given ones."""
    expiry = int(time.time() + seconds)
    grant = {"bucket": "*", "permissions": ["read", "append", *permissions]}
    claims = {"aud": "ursula", "exp": expiry, "whole_buckets": ["*"], **grant}
    text = encoded(b'{"alg":"HS256"}') + "." + encoded(json.dumps(claims).encode())
    return text + "." + encoded(hmac.digest(SECRET, text.encode(), "sha256"))


def token_flags(folder: Path) -> list[str]:
    keys = folder / "keys.json"
    keys.write_text(json.dumps({"keys": [{"kty": "oct", "alg": "HS256", "k": encoded(SECRET)}]}))
    return ["--token-keys", str(keys)]


async def send(server: str, method: str, path: str, body: Any = None, token: str | None = None) -> Message:
    content = b"" if body is None else json.dumps(body).encode()
    headers = [("host", server.removeprefix("http://")), ("content-type", "application/json")]
    if token:
        headers.append(("authorization", f"Bearer {token}"))
    request = Message(f"{method} {path} HTTP/1.1", headers)
    reader, writer = await asyncio.open_connection(*address(server))
    with contextlib.closing(writer):
        writer.write(request.head(("content-length", str(len(content)))) + content)
        response = await read_head(reader)
        assert response, f"{method} {path} has no response"
        if has_body(request, response):
            response.body = b"".join([piece async for piece in read_body(reader, response, until_end=True)])
        return response


def status_of(response: Message) -> int:
    return int(response.start.split(" ")[1])


async def until_ready(server: str) -> None:
    async def is_ready() -> bool:
        return status_of(await send(server, "GET", "/ready")) == 200

    await until("the server", is_ready, START_SECONDS)


@contextlib.asynccontextmanager
async def process(log: Path, *arguments: str, listen: str = ANY_PORT) -> AsyncIterator[str]:
    """Runs a server, and yields its address as host:port."""
    command = [URSULA, "--end-with", str(os.getpid()), *arguments, "--listen", listen, "--operations-listen", ANY_PORT]
    environment = {**os.environ, "RUST_LOG": "info", "NO_COLOR": "1"}
    pattern = r"streams on http://(\S+)\s" if arguments[0] == "dev" else r" listen=(\S+)\s"
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output, env=environment) as child:

        def listening() -> re.Match[str] | None:
            assert child.poll() is None, log.read_text()
            return re.search(pattern, log.read_text())

        try:
            found = await until(log.stem, listening, START_SECONDS)
            yield found[1]
        finally:
            child.kill()


@contextlib.asynccontextmanager
async def single_server(log: Path, *flags: str) -> AsyncIterator[str]:
    """Runs `ursula dev` in memory, and yields its URL."""
    async with process(log, "dev", "--node-operations-listen", ANY_PORT, *flags) as listener:
        await until_ready(f"http://{listener}")
        yield f"http://{listener}"


@contextlib.asynccontextmanager
async def cluster(folder: Path) -> AsyncIterator[list[str]]:
    """Runs three storage nodes, and two gateways that require tokens. Yields the URLs of the gateways."""
    async with contextlib.AsyncExitStack() as stack:
        init = [URSULA, "cluster", "init"]
        gateway = ["gateway", *token_flags(folder)]
        for number in ("1", "2", "3"):
            flags = ["--node-id", number, "--data-dir", str(folder / number), "--groups", "3", "--cores", "1"]
            node = await stack.enter_async_context(process(folder / f"node-{number}.log", "storage-node", *flags))
            init += ["--node", f"{number}={node}"]
            gateway += ["--node", node]
        await asyncio.to_thread(subprocess.run, init, check=True)
        urls = []
        for number in ("1", "2"):
            listener = await stack.enter_async_context(process(folder / f"gateway-{number}.log", *gateway))
            urls.append(f"http://{listener}")
            await until_ready(urls[-1])
        yield urls
