"""A relay between a gateway and a storage node that counts gRPC calls. Each begins with one HEADERS frame of HTTP/2."""

import contextlib
import socket
import threading
from collections.abc import Iterator

PREFACE_BYTES = 24
FRAME_HEAD_BYTES = 9
HEADERS = 1


class Relay:
    def __init__(self, listener: socket.socket, target: str) -> None:
        self.listener = listener
        self.target = target
        self.address = f"127.0.0.1:{listener.getsockname()[1]}"
        self.calls = 0
        self.lock = threading.Lock()

    def accept(self) -> None:
        host, _, port = self.target.rpartition(":")

        with contextlib.suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                server = socket.create_connection((host, int(port)))
                for end in (client, server):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

                threading.Thread(target=self.pass_requests, args=(client, server), daemon=True).start()
                threading.Thread(target=self.pass_replies, args=(server, client), daemon=True).start()

    def pass_requests(self, client: socket.socket, server: socket.socket) -> None:
        with contextlib.suppress(OSError), client.makefile("rb") as frames:
            server.sendall(frames.read(PREFACE_BYTES))

            while len(head := frames.read(FRAME_HEAD_BYTES)) == FRAME_HEAD_BYTES:
                with self.lock:
                    self.calls += head[3] == HEADERS
                server.sendall(head + frames.read(int.from_bytes(head[:3])))

            server.shutdown(socket.SHUT_RDWR)

    def pass_replies(self, server: socket.socket, client: socket.socket) -> None:
        with contextlib.suppress(OSError), server, client:
            while data := server.recv(1 << 16):
                client.sendall(data)


@contextlib.contextmanager
def counting_relay(target: str) -> Iterator[Relay]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        relay = Relay(listener, target)
        threading.Thread(target=relay.accept, daemon=True).start()
        yield relay
