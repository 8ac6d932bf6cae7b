"""The backend of an application: signs short-lived tokens as docs/operate/security.md shows, and serves them over HTTP."""

import contextlib
import threading
import time
from collections import Counter
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import jwt

RUNS_BUCKET = "agents"
TRACES_BUCKET = "telemetry"
TOKEN_SECONDS = 60


def grants_for(name: str) -> dict[str, list[dict[str, object]]]:
    """For each program, the least that the reference asks for. `name` is that of the folder and of its subscription."""
    streams = {"bucket": RUNS_BUCKET, "prefix": f"{name}/"}
    traces = {"bucket": TRACES_BUCKET, "prefix": "traces/"}
    return {
        "worker": [
            {**streams, "permissions": ["read", "append"]},
            {"bucket": RUNS_BUCKET, "stream": f"__ds/subscriptions/{name}", "permissions": ["subscribe", "append"]},
            {"bucket": RUNS_BUCKET, "stream": "wakes", "permissions": ["create", "append"]},
        ],
        "press": [{**streams, "permissions": ["create", "append"]}],
        "follow": [{**streams, "permissions": ["read"]}],
        "eraser": [{**streams, "permissions": ["erase"]}],
        "exporter": [{**traces, "permissions": ["create", "append"]}],
        "operator": [{"bucket": "*", "permissions": ["read", "manage"]}],
    }


class Backend:
    def __init__(self, key_file: Path, name: str) -> None:
        self.fetches: Counter[str] = Counter()
        self._key = key_file.read_text()
        self._grants = grants_for(name)

    def token(self, program: str) -> str:
        claims = {"aud": "ursula", "exp": time.time() + TOKEN_SECONDS, "sub": program, "grants": self._grants[program]}
        if program == "operator":
            claims["whole_buckets"] = ["*"]
        return jwt.encode(claims, self._key, algorithm="EdDSA")

    @contextlib.contextmanager
    def serve(self) -> Iterator[str]:
        """Yields a URL. `GET URL/PROGRAM` returns a token."""
        backend = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                program = self.path.removeprefix("/")
                backend.fetches[program] += 1
                self.send_response(200)
                self.end_headers()
                # The worker may have been killed.
                with contextlib.suppress(ConnectionError):
                    self.wfile.write(backend.token(program).encode())

            def log_message(self, *_: object) -> None:
                pass

        with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            try:
                yield f"http://127.0.0.1:{server.server_port}"
            finally:
                server.shutdown()
