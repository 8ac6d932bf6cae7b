"""Signs tokens, makes servers accept them, and sends requests without a client library."""

import asyncio
import base64
import contextlib
import hmac
import json
import secrets
import time
from pathlib import Path
from typing import Any

from faulty_proxy import Message, address, has_body, read_body, read_head
from launcher import Launcher

SECRET = secrets.token_bytes(32)
# The server accepts a token for this time after its `exp`.
CLOCK_ALLOWANCE_SECONDS = 90


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def sign(seconds: float, *permissions: str) -> str:
    """A token that expires after this time, with the permissions of a worker and the given ones."""
    expiry = int(time.time() + seconds)
    grant = {"bucket": "*", "permissions": ["read", "append", *permissions]}
    claims = {"aud": "ursula", "exp": expiry, "whole_buckets": ["*"], **grant}
    text = encoded(b'{"alg":"HS256"}') + "." + encoded(json.dumps(claims).encode())
    return text + "." + encoded(hmac.digest(SECRET, text.encode(), "sha256"))


def write_keys(folder: Path) -> str:
    """Returns a file with the key of `sign`."""
    keys = folder / "keys.json"
    keys.write_text(json.dumps({"keys": [{"kty": "oct", "alg": "HS256", "k": encoded(SECRET)}]}))
    return str(keys)


def cluster_with_tokens(launcher: Launcher) -> list[str]:
    """Three storage nodes, and two gateways that require tokens. Returns the URLs of the gateways."""
    settings = {
        "URSULA_NODE_GROUPS": "3",
        "URSULA_NODE_CORES": "1",
        "URSULA_NODE_STORE": "none",
        "URSULA_GATEWAY_TOKEN_KEYS": json.dumps([write_keys(launcher.folder)]),
    }
    return list(launcher.local_cluster(env=settings).urls)


async def send(server: str, method: str, path: str, body: Any = None, token: str | None = None, closes: bool = False) -> Message:
    content = b"" if body is None else json.dumps(body).encode()
    headers = [("host", server.removeprefix("http://")), ("content-type", "application/json")]
    if token:
        headers.append(("authorization", f"Bearer {token}"))
    if closes:
        headers.append(("stream-closed", "true"))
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
