"""Proxies for outgoing connections."""

from __future__ import annotations

import base64
import os
import select
import socket
import socketserver
import subprocess
import threading
from contextlib import suppress
from typing import Any
from unittest import mock
from urllib.parse import urlsplit

from ursula_client import Ursula, UrsulaError
from ursula_client.transport import proxies

from .support import ServerTest, data_of

# No resolver knows this name, so only the proxy can reach the server.
HOST = "streams.test"
CREDENTIALS = f"proxy-authorization: Basic {base64.b64encode(b'ada:p@ss').decode()}"


class Relay(socketserver.BaseRequestHandler):
    """Leads each connection with the right credentials to the server of the test, whatever its first request names."""

    server: OutgoingProxy

    def handle(self) -> None:
        head = b""
        while b"\r\n\r\n" not in head and (piece := self.request.recv(65536)):
            head += piece
        lines = head.decode("latin-1").split("\r\n")
        self.server.requests.append(lines[0])
        if CREDENTIALS not in lines:
            self.request.sendall(b"HTTP/1.1 407 Credentials\r\ncontent-length: 0\r\n\r\n")
            return
        with socket.create_connection(("127.0.0.1", self.server.target_port)) as upstream, suppress(OSError):
            if head.startswith(b"CONNECT"):
                self.request.sendall(b"HTTP/1.1 200 Connected\r\n\r\n")
            else:
                upstream.sendall(head)
            others = {self.request: upstream, upstream: self.request}
            while piece := (ready := select.select(list(others), [], [])[0][0]).recv(65536):
                others[ready].sendall(piece)


class OutgoingProxy(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, target: str) -> None:
        super().__init__(("127.0.0.1", 0), Relay)
        self.target_port = urlsplit(target).port or 0
        self.requests: list[str] = []
        self.url = f"http://ada:p%40ss@127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()


def environment(**variables: str) -> Any:
    others = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    return mock.patch.dict(os.environ, {**others, **variables}, clear=True)


class Proxies(ServerTest):
    def outgoing(self, target: str) -> OutgoingProxy:
        proxy = OutgoingProxy(target)
        self.addCleanup(proxy.server_close)
        self.addCleanup(proxy.shutdown)
        return proxy

    def test_tunnels_tls_with_credentials(self) -> None:
        folder = self.folder()
        subprocess.run([os.environ["URSULA_PROGRAM"], "certificate", "server", HOST, "--out", folder], check=True, capture_output=True)
        server = self.own_server("--allowed-host", HOST, "--tls-certificate", f"{folder}/server.pem", "--tls-key", f"{folder}/server.key")
        proxy = self.outgoing(server.url)
        with environment(HTTPS_PROXY=proxy.url):
            stream = self.connect(f"https://{HOST}", tls=f"{folder}/ca.pem").stream("a")
            stream.finish("x" * 200_000)
            self.assertEqual(data_of(stream.follow()), ["x" * 200_000])
            self.assertEqual(set(proxy.requests), {f"CONNECT {HOST}:443 HTTP/1.1"})
            self.assertRaisesRegex(UrsulaError, "certificate was not accepted", self.connect(f"https://{HOST}").stream("a").info)

    def test_sends_plain_requests_to_the_proxy(self) -> None:
        server = self.own_server("--allowed-host", HOST)
        proxy, stream = self.outgoing(server.url), self.connect(server.url).stream("a")
        with environment(http_proxy=proxy.url):
            self.connect(f"http://{HOST}:81").stream(stream.name).append(1)
        self.assertEqual((proxy.requests[0], data_of(stream.read())), (f"POST http://{HOST}:81/default/{stream.name} HTTP/1.1", [1]))

    def test_reports_wrong_credentials_without_showing_them(self) -> None:
        proxy = self.outgoing(self.server.url)
        for scheme in ("http", "https"):
            with Ursula(f"{scheme}://{HOST}", proxy=proxy.url.replace("p%40ss", "secret")) as client:
                with self.assertRaisesRegex(UrsulaError, "407") as raised:
                    client.stream("a").info()
                self.assertEqual(raised.exception.code, "proxy_refused")
                self.assertNotIn("secret", str(raised.exception))
        self.assertEqual(len(proxy.requests), 2)

    def test_loopback_is_direct_unless_the_option_names_a_proxy(self) -> None:
        proxy, name = self.outgoing(self.server.url), self.name()
        with environment(HTTP_PROXY=proxy.url):
            self.connect(self.server.url).stream(name).append(1)
        self.assertEqual(proxy.requests, [])
        with Ursula(self.server.url, proxy=proxy.url) as client:
            client.stream(name).info()
        self.assertEqual(len(proxy.requests), 1)

    def test_chooses_by_the_environment(self) -> None:
        direct = ["example.com", "a.example.com", "a.b.test", "10.1.2.3", "fd00::1", "same.port", "localhost", "::1", "127.0.0.2"]
        proxied = ["notexample.com", "example.com.other", "11.1.2.3", "other.port"]
        with environment(HTTPS_PROXY="proxy.test:3128", NO_PROXY="Example.com, .b.test,10.0.0.0/8,fd00::1,same.port:443,other.port:8443"):
            self.assertEqual([host for host in direct + proxied if proxies.choose("https", host, 443, None)], proxied)
            self.assertEqual([proxies.choose("http", HOST, 80, None), proxies.choose("https", HOST, 443, "")], [None, None])
        with environment(HTTPS_PROXY="proxy.test:3128", no_proxy="*"):
            self.assertIsNone(proxies.choose("https", HOST, 443, None))
        with environment(HTTPS_PROXY="socks5://proxy.test"):
            self.assertRaisesRegex(ValueError, 'proxy=""', proxies.choose, "https", HOST, 443, None)
            self.assertIsNone(proxies.choose("https", HOST, 443, ""))
        self.assertRaisesRegex(ValueError, "a proxy looks like", Ursula, proxy="socks5://proxy.test")
