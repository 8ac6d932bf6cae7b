"""Readers return each event once, in order, whatever happens to connections."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import hmac
import json
import os
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from ursula_client import AsyncUrsula, Event, NotFoundError, Stream, TrimmedError, Ursula, UrsulaError

from .support import ServerTest, ask, data_of, eventually, in_background, take


class Readers(ServerTest):
    def filled(self, count: int = 10) -> Stream:
        """A stream with the messages 0, 1, 2 ..., some of them in the same append."""
        stream = self.stream()
        writer = stream.writer()
        for n in range(count):
            writer.append(n)
            if n < 10 and n % 3 == 0:
                writer.flush()
        writer.flush()
        return stream

    def test_reads_parts(self) -> None:
        stream = self.filled()
        events = list(stream.read())
        self.assertEqual([event.data for event in events], list(range(10)))
        self.assertEqual([event.next for event in events[:-1]], [event.offset for event in events[1:]])
        self.assertEqual(sorted(event.offset for event in events), [event.offset for event in events])
        self.assertEqual((events[0].stream, events[0].kind), (stream.name, "data"))

        def read(*args: Any, **kwargs: Any) -> list[int]:
            return [event.data for event in stream.read(*args, **kwargs)]

        for at in range(10):
            with self.subTest(at=at):
                self.assertEqual(read(events[at].offset), list(range(at, 10)))
                self.assertEqual(read(events[at].next), list(range(at + 1, 10)))
                self.assertEqual(read(events[at]), list(range(at + 1, 10)))
                self.assertEqual(read(stop=events[at]), list(range(at)))
                self.assertEqual(read(stop=events[at].next), list(range(at + 1)))
                self.assertEqual(read(events[at], limit=2), list(range(at + 1, min(at + 3, 10))))
        self.assertEqual((read("now"), read(limit=0)), ([], []))

    def test_asks_the_server_for_an_end_from_before_a_restore(self) -> None:
        proxy = self.proxy()
        stream = self.connect(proxy.url).stream(self.name())
        second = [stream.append(number) for number in (1, 2, 3)][1]
        end = f"{int(second[:16]) + 1:016}{second[16:]}"
        with self.assertRaises(TrimmedError):
            list(stream.read("start", end))
        headers = {"content-type": "application/x-ndjson", "stream-next-offset": second}
        proxy.script({"fault": "status", "path": f"offset={end}", "status": 200, "headers": headers})
        self.assertEqual(data_of(stream.read("start", end)), [1, 2])

    def test_asks_for_a_lower_end_from_before_a_restore_when_it_has_skipped_a_trim(self) -> None:
        proxy = self.proxy()
        stream = self.connect(proxy.url).stream(self.name())
        first, second, _ = [stream.append(number) for number in (1, 2, 3)]
        stream.trim(first)

        end = f"{int(second[:16]) - 1:016}{second[16:]}"
        headers = {"content-type": "application/x-ndjson", "stream-next-offset": second}
        proxy.script({"fault": "status", "path": f"offset={end}", "status": 200, "headers": headers})
        self.assertEqual(data_of(stream.read("start", end)), [2])

    def test_reads_on_after_a_response_that_breaks_off(self) -> None:
        stream, proxy = self.filled(3000), self.proxy()
        cuts = [{"fault": "cut", "method": "GET", "bytes": size} for size in (0, 1, 5000, 20, 9000)]
        proxy.script(*cuts, {"fault": "drop-before"}, {"fault": "slow", "bytes": 2000, "delay_ms": 1})
        read = self.connect(proxy.url).stream(stream.name).read()
        self.assertEqual([event.data for event in read], list(range(3000)))
        self.assertEqual(proxy.report()["left"], [])

    def test_follows_until_the_stream_is_closed(self) -> None:
        stream = self.stream()
        follow = in_background(lambda: [event.data for event in stream.follow()])
        with stream.writer("a") as writer:
            for n in range(100):
                writer.append(n)
                writer.flush()
            writer.finish("end")
        self.assertEqual(follow(), [*range(100), "end"])
        self.assertEqual([event.data for event in stream.follow()], [*range(100), "end"])

    def test_follows_over_broken_connections(self) -> None:
        stream, proxy = self.stream(), self.proxy()
        sizes = (0, 10, 300, 301, 302, 1000, 2000, 50)
        proxy.script(*({"fault": "cut", "path": "live=sse", "bytes": size} for size in sizes), {"fault": "drop-after"})
        follow = in_background(lambda: [event.data for event in self.connect(proxy.url).stream(stream.name).follow()])
        with stream.writer("a") as writer:
            for n in range(500):
                writer.append(n)
                writer.flush()
            writer.finish()
        self.assertEqual(follow(), list(range(500)))

    def test_follows_through_planned_disconnects_and_restarts(self) -> None:
        server = self.own_server(env={"URSULA_DEV_GATEWAY": "{sse_lifetime_ms=50}"})
        proxy = self.proxy(server)
        stream = self.connect(proxy.url).stream("restarted")
        seen: list[Event] = []
        follow = in_background(lambda: seen.extend(stream.follow()))
        writer = stream.writer("a")
        for n in range(30):
            writer.append(n)
            eventually(lambda: len(seen) > n)  # noqa: B023
            if n % 10 == 9:
                server.restart()
                proxy.lead_to(server.url)
        writer.finish()
        follow()
        self.assertEqual([event.data for event in seen], list(range(30)))

    def test_starts_with_later_events(self) -> None:
        stream, proxy = self.filled(), self.proxy()
        last = list(stream.read())[-1]
        for start in ("now", last, last.next):
            proxy.script()
            follow = self.connect(proxy.url).stream(stream.name).follow(start)
            following = in_background(partial(next, follow))
            eventually(lambda: any(request.get("status") == 200 for request in proxy.report()["requests"]))
            stream.append("later")
            self.assertEqual(following().data, "later")
            last = list(stream.read())[-1]

    def test_follows_a_stream_that_is_missing_at_first_from_its_start(self) -> None:
        name, proxy = self.name("late"), self.proxy()
        self.client.stream(name).append(1)
        # The stream appears right after the first request.
        missing = {"error": {"code": "stream_not_found", "message": "no such stream", "retry": "no"}}
        for start in ("now", "2020-01-31T12:00:00Z"):
            proxy.script({"method": "GET", "fault": "status", "status": 404, "body": missing})
            self.assertEqual(next(self.connect(proxy.url).stream(name).follow(start)).data, 1)

    def test_text_and_binary_streams(self) -> None:
        text, binary = self.stream("text/plain"), self.stream("application/octet-stream")
        for part in ("a\r\nb", " c", "é\n"):
            text.append(part)
            binary.append(part.encode())
        text.finish()
        binary.finish()
        whole = "a\r\nb cé\n"
        self.assertEqual("".join(event.data for event in text.read()), whole)
        self.assertEqual(b"".join(event.data for event in binary.read()), whole.encode())
        self.assertEqual(b"".join(event.data for event in binary.follow()), whole.encode())
        self.assertEqual("".join(event.data for event in text.follow()), whole)

    def test_a_snapshot_replaces_trimmed_events(self) -> None:
        stream = self.filled()
        events = list(stream.read())
        self.assertIsNone(stream.snapshot())
        stream.trim(events[4])
        earliest = stream.info().earliest
        self.assertLessEqual(earliest, events[4].offset)
        with self.assertRaises(TrimmedError) as raised:
            list(stream.read(events[0]))
        self.assertEqual(raised.exception.earliest, earliest)

        stream.publish({"sum": 21}, events[6])
        self.assertIsNone(stream.snapshot(before=events[5]))
        self.assertEqual(
            [snapshot and snapshot.data for snapshot in (stream.snapshot(events[8]), stream.snapshot("now"))], [{"sum": 21}] * 2
        )
        found = list(stream.read(events[0], snapshots=True))
        self.assertEqual([(event.kind, event.data) for event in found[:2]], [("snapshot", {"sum": 21}), ("data", 7)])
        self.assertEqual([event.data for event in found[1:]], [7, 8, 9])
        self.assertRaises(TrimmedError, lambda: list(stream.read(events[0])))
        stream.finish()
        self.assertEqual([event.data for event in stream.follow(events[0], snapshots=True)], [{"sum": 21}, 7, 8, 9])

    def test_reports_a_stream_that_is_missing_or_deleted(self) -> None:
        stream = self.stream()
        self.assertRaises(NotFoundError, lambda: list(stream.read()))
        stream.append(1)
        follow = stream.follow()
        self.assertEqual(next(follow).data, 1)
        stream.delete()
        self.assertRaises(NotFoundError, next, follow)

    def test_a_deletion_between_two_connections_is_reported(self) -> None:
        stream = self.stream()
        offset = stream.append(1)
        stream.delete()
        self.assertRaises(NotFoundError, in_background(lambda: next(stream.follow(offset))))
        stream.append(2)
        self.assertRaises(TrimmedError, next, stream.follow(offset))

    def test_refuses_a_negative_limit(self) -> None:
        self.assertRaisesRegex(ValueError, "limit", self.stream().read, limit=-20)

    def test_the_state_of_a_fold_is_not_taken_for_a_stream(self) -> None:
        run, proxy = self.stream(), self.proxy()
        self.assertEqual(ask(self.server, "PUT", f"/default/__ds/folds/state-names?prefix={run.name}", "count"), 201)
        run.trim(run.append(1))
        stream = self.connect(proxy.url).stream(f"{run.name}/state")
        for operation in (stream.info, lambda: list(stream.read()), lambda: list(stream.read("14:32"))):
            self.assertEqual(error_of(operation), "stream_not_found")
        proxy.script()
        following = [in_background(partial(data_of, stream.follow(start))) for start in ("start", "now")]
        eventually(lambda: proxy.report()["counts"].get("requests", 0) >= 5)
        stream.finish("hello")
        self.assertEqual([result() for result in following], [["hello"]] * 2)
        self.assertTrue(stream.info().is_closed)

    def test_forks_before_an_event(self) -> None:
        stream = self.filled()
        events = list(stream.read())
        for at in (0, 1, 4, 5, 9):
            fork = stream.fork(self.name(), before=events[at])
            fork.append("other")
            self.assertEqual([event.data for event in fork.read()], [*range(at), "other"])
        self.assertEqual(len(list(stream.fork(self.name()).read())), 10)

    def test_lists_streams(self) -> None:
        names = [self.name("list é&") for _ in range(3)]
        for name in names:
            self.client.stream(name).create(ttl=600)
        self.assertEqual([name for name in self.client.streams("list é&") if name in names], names)
        with self.assertRaisesRegex(UrsulaError, "stream_exists"):
            self.client.stream(names[0]).create(ttl=601)

    def test_renews_tokens(self) -> None:
        server = self.own_server("--token-keys", str(keys(Path(self.folder()))))
        # Servers accept tokens for 90 seconds after their end.
        expired, ending, valid = token(-100), token(-89), token(3600)

        def client(*tokens: str) -> Ursula:
            left = iter(tokens)
            return self.connect(server.url, token=lambda: next(left))

        stream = client(expired, valid).stream("a")
        stream.append(1)
        follow = in_background(lambda: [event.data for event in client(ending, valid).stream("a").follow()])
        for wrong, code in ((None, "token_missing"), (expired, "token_expired"), ("no token", "token_malformed")):
            with self.assertRaisesRegex(UrsulaError, code):
                self.connect(server.url, token=wrong).stream("a").append(2)
        with self.assertRaisesRegex(UrsulaError, "the function for the token has failed") as raised:
            self.connect(server.url, token=lambda: str(1 / 0), retry_seconds=0.1).stream("a").append(2)
        self.assertIsInstance(raised.exception.__cause__, ZeroDivisionError)
        with self.assertRaisesRegex(UrsulaError, "token_expired"):
            client(expired, expired, valid).stream("a").append(2)

        async def read() -> list[Any]:
            tokens = iter([expired, valid])

            async def fetch() -> str:
                return next(tokens)

            async with AsyncUrsula(server.url, token=fetch) as client:
                return [event.data async for event in client.stream("a").read()]

        self.assertEqual(asyncio.run(read()), [1])
        # By then the reader has a new token.
        refused = self.connect(server.url, token=ending).stream("a")
        eventually(lambda: error_of(refused.info) == "token_expired")
        stream.finish(2)
        self.assertEqual(follow(), [1, 2])

    def test_a_stream_outside_the_prefix_of_a_token_is_forbidden_and_not_missing(self) -> None:
        server = self.own_server("--token-keys", str(keys(Path(self.folder()))))
        stream = self.connect(server.url, token=token(3600, prefix="chats/ann/")).stream("chats/bob/1")
        for call in (lambda: stream.append(1), stream.create, stream.delete, stream.info, stream.attributes, lambda: list(stream.read())):
            self.assertEqual(error_of(call), "forbidden")
        without_token = r"/no/zoë does not exist; the client looked in the bucket default, [^;]* \(stream_not_found\)$"
        self.assertRaisesRegex(NotFoundError, without_token, self.client.stream("no/zoë").info)

    def test_encrypts_connections(self) -> None:
        folder = self.folder()
        program = os.environ["URSULA_PROGRAM"]
        subprocess.run([program, "certificate", "server", "127.0.0.1", "--out", folder], check=True, capture_output=True)
        server = self.own_server("--tls-certificate", f"{folder}/server.pem", "--tls-key", f"{folder}/server.key")
        stream = self.connect(server.url, tls=f"{folder}/ca.pem").stream("a")
        follow = in_background(lambda: [event.data for event in stream.follow()])
        data = ["x" * 200_000, "y"]
        with stream.writer() as writer:
            for part in data:
                writer.append(part)
            writer.finish()
        self.assertEqual(follow(), data)
        with self.assertRaisesRegex(UrsulaError, "certificate was not accepted"):
            self.connect(server.url).stream("a").info()
        with self.assertRaisesRegex(UrsulaError, "https_required"):
            self.connect(server.url.replace("https", "http")).stream("a").info()
        with self.assertRaisesRegex(UrsulaError, "does not use TLS"):
            self.connect(self.server.url.replace("http", "https")).stream("a").info()

    def test_stops_reading_in_the_middle(self) -> None:
        stream = self.filled(5000)
        for _ in range(20):
            self.assertEqual([event.data for event in take(stream.follow(), 3)], [0, 1, 2])

        async def read() -> int:
            async with AsyncUrsula(self.server.url) as client:
                async for event in client.stream(stream.name).follow():
                    if event.data == 4999:
                        return 4999
            return 0

        self.assertEqual(asyncio.run(read()), 4999)


SECRET = b"a secret of the backend and the gateway"


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def keys(folder: Path) -> Path:
    """The file with the key of the server."""
    key = {"kty": "oct", "kid": "a", "alg": "HS256", "k": base64url(SECRET)}
    (folder / "keys.json").write_text(json.dumps({"keys": [key]}))
    return folder / "keys.json"


def token(seconds: float, **scope: str) -> str:
    """A token that ends after so many seconds."""
    claims = {"aud": "ursula", "exp": time.time() + seconds, "bucket": "default", "permissions": ["create", "append", "read"]}
    claims |= scope
    if not scope:
        claims["whole_buckets"] = ["default"]
    signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "HS256", "kid": "a"}, claims))
    return f"{signed}.{base64url(hmac.digest(SECRET, signed.encode(), hashlib.sha256))}"


def error_of(request: Callable[[], object]) -> str | None:
    try:
        request()
    except UrsulaError as error:
        return error.code
    return None
