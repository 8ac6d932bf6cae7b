"""A relay in front of the object store that delays and records requests."""

import contextlib
import dataclasses
import io
import socket
import threading
import time

DELAY_SECONDS = 0.025
CHUNK_BYTES = 256 << 10


@dataclasses.dataclass
class Request:
    method: str
    path: str
    began: float
    ended: float
    sent_bytes: int = 0
    received_bytes: int = 0
    is_answered: bool = False


class Relay:
    """Has two threads for each connection. Responses are not parsed, since a connection has one request in flight."""

    def __init__(self, store: str) -> None:
        self.delay_seconds = 0.0
        # Only those for packs.
        self.requests: list[Request] = []
        # Mostly listings.
        self.other_requests: list[Request] = []
        host, port = store.split(":")
        self._store = (host, int(port))
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def begin(self) -> None:
        """Starts a measurement. Until then, requests pass without a delay."""
        self.requests = []
        self.other_requests = []
        self.delay_seconds = DELAY_SECONDS

    def gets(self) -> list[Request]:
        return [request for request in self.requests if request.method == "GET"]

    def is_idle_since(self, moment: float) -> bool:
        return all(request.is_answered and request.ended < moment for request in self.requests)

    def _accept(self) -> None:
        while True:
            node, _ = self._listener.accept()
            threading.Thread(target=self._serve, args=(node,), daemon=True).start()

    def _serve(self, node: socket.socket) -> None:
        requests: list[Request] = []
        with node, node.makefile("rb") as source, socket.create_connection(self._store) as store:
            for side in (node, store):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            responses = threading.Thread(target=pass_responses, args=(store, node, requests), daemon=True)
            responses.start()
            with contextlib.suppress(OSError):
                while head := read_head(source):
                    request = parse(head)
                    requests.append(request)
                    if "/packs/" in request.path:
                        self.requests.append(request)
                    else:
                        self.other_requests.append(request)
                    body = source.read(request.sent_bytes)
                    time.sleep(self.delay_seconds)
                    store.sendall(head)
                    store.sendall(body)
            hang_up(store)
            responses.join()
        if requests:
            # The node may have cancelled it.
            requests[-1].is_answered = True


def read_head(source: io.BufferedReader) -> bytes:
    """Empty at the end of the connection."""
    head = b""
    for line in source:
        head += line
        if line == b"\r\n":
            return head
    return b""


def parse(head: bytes) -> Request:
    method, target, rest = head.decode().split(" ", 2)
    length = rest.lower().partition("\ncontent-length:")[2].partition("\r")[0]
    now = time.monotonic()
    return Request(method, target.partition("?")[0], now, now + DELAY_SECONDS, int(length or 0))


def pass_responses(store: socket.socket, node: socket.socket, requests: list[Request]) -> None:
    with contextlib.suppress(OSError):
        while chunk := store.recv(CHUNK_BYTES):
            request = requests[-1]
            body = chunk if request.is_answered else chunk.partition(b"\r\n\r\n")[2]
            request.received_bytes += len(body)
            request.is_answered = True
            # Before the node has the bytes, so that a request that depends on them never seems to overlap.
            request.ended = time.monotonic()
            node.sendall(chunk)
    hang_up(node)


def hang_up(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


def round_trips(requests: list[Request]) -> int:
    """The most requests of which each began after the previous one had ended."""
    chain: list[Request] = []
    for request in sorted(requests, key=lambda request: request.ended):
        if not chain or chain[-1].ended <= request.began:
            chain.append(request)
    return len(chain)
