"""Tests of the proxy: `python3 -m unittest discover clients/testing`."""

from __future__ import annotations

import http.client
import json
import subprocess
import sys
import threading
import time
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit


class Origin(BaseHTTPRequestHandler):
    """Counts what arrives, and answers with the count and the body of the request, in chunks for GET."""

    protocol_version = "HTTP/1.1"
    arrived = 0

    def do_POST(self) -> None:
        Origin.arrived += 1
        body = self.rfile.read(int(self.headers["content-length"]))
        content = f"{Origin.arrived} ".encode() + body
        self.send_response(200)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def do_GET(self) -> None:
        Origin.arrived += 1
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        self.wfile.write(b"5\r\nhello\r\n6\r\n world\r\n0\r\n\r\n")

    def do_HEAD(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", "11")
        self.end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        pass


class FaultyProxy(unittest.TestCase):
    def setUp(self) -> None:
        Origin.arrived = 0
        self.origin = ThreadingHTTPServer(("127.0.0.1", 0), Origin)
        threading.Thread(target=self.origin.serve_forever, args=(0.01,), daemon=True).start()
        program = [sys.executable, str(Path(__file__).with_name("faulty_proxy.py"))]
        url = f"http://127.0.0.1:{self.origin.server_port}"
        prefix = ["--prefix", "/api"] if "prefix" in self.id() else []
        self.process = subprocess.Popen([*program, "--server", url, *prefix], stdout=subprocess.PIPE, text=True)
        assert self.process.stdout
        self.address = urlsplit(self.process.stdout.readline().strip()).netloc
        self.client = http.client.HTTPConnection(self.address, timeout=30)

    def tearDown(self) -> None:
        self.client.close()
        self.process.terminate()
        self.process.communicate()
        self.origin.shutdown()
        self.origin.server_close()

    def ask(self, method: str, path: str, body: Any = None) -> tuple[int, bytes]:
        self.client.request(method, path, body)
        response = self.client.getresponse()
        return response.status, response.read()

    def script(self, *faults: dict[str, Any]) -> None:
        status, body = self.ask("PUT", "/_faults", json.dumps(faults))
        self.assertEqual(status, 200, body)

    def counts(self) -> dict[str, int]:
        counts: dict[str, int] = json.loads(self.ask("GET", "/_faults")[1])["counts"]
        return counts

    def assert_breaks(self, method: str, path: str, body: Any = None) -> None:
        with self.assertRaises((http.client.HTTPException, OSError)):
            self.ask(method, path, body)
        self.client.close()

    def test_forwards_requests_without_faults(self) -> None:
        self.assertEqual(self.ask("POST", "/a", b"x"), (200, b"1 x"))
        self.assertEqual(self.ask("GET", "/a"), (200, b"hello world"))
        self.assertEqual(self.ask("HEAD", "/a"), (200, b""))
        self.assertEqual(self.ask("POST", "/a", b"y" * 300_000), (200, b"3 " + b"y" * 300_000))

    def test_drops_connections_before_and_after_the_server_has_the_request(self) -> None:
        self.script({"fault": "drop-before", "method": "POST"}, {"fault": "drop-after", "path": "/b$"})
        self.assertEqual(self.ask("GET", "/a"), (200, b"hello world"))
        self.assert_breaks("POST", "/a", b"x")
        self.assertEqual(Origin.arrived, 1)
        self.assert_breaks("POST", "/b", b"x")
        self.assertEqual(Origin.arrived, 2)
        self.assertEqual(self.ask("POST", "/b", b"x"), (200, b"3 x"))
        expected = {"requests": 4, "forwarded": 3, "drop-before": 1, "drop-after": 1}
        self.assertEqual(self.counts(), expected)

    def test_answers_with_a_status_instead_of_or_after_the_server(self) -> None:
        error = {"error": {"code": "unavailable", "message": "wait", "retry": "later"}}
        scripted = {"status": 503, "headers": {"Retry-After": "1"}, "body": error}
        self.script({"fault": "status", "times": 2, **scripted}, {"fault": "status-after", **scripted})
        for arrived in (0, 0, 1):
            status, body = self.ask("POST", "/a", b"x")
            self.assertEqual((status, json.loads(body), Origin.arrived), (503, error, arrived))
        self.assertEqual(self.ask("POST", "/a", b"x"), (200, b"2 x"))

    def test_redirects_to_the_server(self) -> None:
        self.script({"fault": "redirect", "status": 301})
        self.client.request("POST", "/a?b", b"x")
        response = self.client.getresponse()
        address = f"http://127.0.0.1:{self.origin.server_port}/a?b"
        self.assertEqual((response.status, response.getheader("location"), Origin.arrived), (301, address, 0))

    def test_cuts_slows_and_duplicates(self) -> None:
        self.script({"fault": "cut", "bytes": 3}, {"fault": "slow", "bytes": 1, "delay_ms": 1}, {"fault": "duplicate"})
        self.client.request("GET", "/a")
        with self.assertRaises(http.client.IncompleteRead) as broken:
            self.client.getresponse().read()
        self.assertEqual(broken.exception.partial, b"hel")
        self.client.close()
        self.assertEqual(self.ask("GET", "/a"), (200, b"hello world"))
        self.assertEqual(self.ask("POST", "/a", b"x"), (200, b"4 x"))

    def test_swallows_requests_by_script_and_on_silenced_connections(self) -> None:
        self.script({"fault": "hang-before"})
        self.ask("PUT", "/_silence")
        self.addCleanup(self.client.close)
        for count in ("silent", "hang-before"):
            self.client.request("POST", "/a", b"x")
            self.client = http.client.HTTPConnection(self.address, timeout=30)
            self.addCleanup(self.client.close)
            deadline = time.monotonic() + 30
            while count not in json.loads(self.ask("GET", "/_faults")[1])["counts"]:
                self.assertLess(time.monotonic(), deadline)
        self.assertEqual(self.ask("POST", "/a", b"x"), (200, b"1 x"))
        requests = json.loads(self.ask("GET", "/_faults")[1])["requests"]
        self.assertEqual([request["connection"] for request in requests], [2, 3])

    def test_holds_the_second_copy_until_the_next_script(self) -> None:
        self.script({"fault": "duplicate", "hold": True, "delay_ms": 1})
        repeated = http.client.HTTPConnection(self.address, timeout=30)
        self.addCleanup(repeated.close)
        repeated.request("POST", "/a", b"x")
        deadline = time.monotonic() + 30
        while "held" not in self.counts():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.01)
        self.assertEqual(self.ask("POST", "/a", b"between"), (200, b"2 between"))
        self.script()
        self.assertEqual(repeated.getresponse().read(), b"3 x")

    def test_skips_requests_and_keeps_a_log(self) -> None:
        self.script({"fault": "status", "status": 500, "skip": 1})
        self.assertEqual([self.ask("GET", "/a")[0] for _ in range(3)], [200, 500, 200])
        log = json.loads(self.ask("GET", "/_faults")[1])["requests"]
        seen = [(request["method"], request["fault"], request["status"]) for request in log]
        self.assertEqual(seen, [("GET", None, 200), ("GET", "status", 500), ("GET", None, 200)])

    def test_refuses_scripts_that_it_does_not_understand(self) -> None:
        for wrong, reason in [
            ({"fault": "drop"}, "fault is one of"),
            ({"fault": "cut"}, "needs 'bytes'"),
            ({"fault": "cut", "byte": 1, "bytes": 1}, "no field 'byte'"),
            ({"fault": "drop-after", "path": "("}, "regular expression"),
        ]:
            status, body = self.ask("PUT", "/_faults", json.dumps([wrong]))
            self.assertEqual(status, 400)
            self.assertIn(reason, json.loads(body)["error"])

    def test_serves_below_a_prefix(self) -> None:
        self.assertEqual(self.ask("POST", "/api/a", b"x"), (200, b"1 x"))
        self.assertEqual([self.ask("POST", path, b"x")[0] for path in ("/a", "/apia")], [404, 404])
        self.assertEqual([note["path"] for note in json.loads(self.ask("GET", "/_faults")[1])["requests"]], ["/a"])

    def test_a_delayed_request_arrives_after_its_client_has_left(self) -> None:
        self.script({"fault": "delay", "delay_ms": 200})
        self.client.request("POST", "/a", b"x")
        self.client.close()
        deadline = time.monotonic() + 30
        while not Origin.arrived:
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.01)
        self.assertEqual(self.ask("POST", "/a", b"y"), (200, b"2 y"))

    def test_leads_to_another_server(self) -> None:
        self.assertEqual(self.ask("POST", "/a", b"x")[0], 200)
        self.origin.shutdown()
        self.origin.server_close()
        self.client.close()
        second = ThreadingHTTPServer(("127.0.0.1", 0), Origin)
        threading.Thread(target=second.serve_forever, args=(0.01,), daemon=True).start()
        self.assertEqual(self.ask("PUT", "/_server", f"http://127.0.0.1:{second.server_port}")[0], 200)
        self.assertEqual(self.ask("POST", "/a", b"x"), (200, b"2 x"))
        second.shutdown()
        second.server_close()


if __name__ == "__main__":
    unittest.main()
