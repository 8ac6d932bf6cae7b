"""The session store without the SDK's program: the SDK's conformance suite, a model, faults and limits."""

from __future__ import annotations

import asyncio
import logging
import random
from typing import Any
from unittest import mock

from claude_agent_sdk import SessionKey, SessionStore, fold_session_summary
from claude_agent_sdk.testing import run_session_store_conformance
from harness import FrameworkTest, Proxy, data_of, refusal, seeds

from ursula_client import ConflictError, TrimmedError, UnavailableError, UrsulaError
from ursula_client.claude import UrsulaSessionStore
from ursula_client.integrations import parts

KEY: SessionKey = {"project_key": "p", "session_id": "s"}
IDS = ["plain", "a/b", "state", "..", "%2F é", "long" * 100]
REFUSED = {**refusal(403, "forbidden"), "method": "POST"}
# The append is stored, and the client gives up without knowing it.
IN_DOUBT = [{"fault": "drop-after", "method": "POST"}, REFUSED]
run = asyncio.run


def entries(*uuids: str | None, **fields: Any) -> list[Any]:
    return [{"type": "x", **fields, **({"uuid": uuid} if uuid else {})} for uuid in uuids]


class Store(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        self.prefix = f"{self.name()}/"
        self.main = self.client.stream(f"{self.prefix}p/s")
        quiet = logging.NullHandler()
        logging.getLogger("ursula_client").addHandler(quiet)
        self.addCleanup(logging.getLogger("ursula_client").removeHandler, quiet)

    def store(self, proxy: Proxy | None = None, **options: Any) -> UrsulaSessionStore:
        return UrsulaSessionStore(self.connect(proxy.url) if proxy else self.client, prefix=self.prefix, **options)

    def test_passes_the_conformance_suite_of_the_sdk(self) -> None:
        # The suite skips the contracts of a method that the store inherits.
        for method in ("list_sessions", "list_session_summaries", "delete", "list_subkeys"):
            self.assertIsNot(getattr(UrsulaSessionStore, method), getattr(SessionStore, method))
        run(run_session_store_conformance(lambda: UrsulaSessionStore(self.server.url, prefix=f"{self.name()}/")))

    def test_agrees_with_a_model(self) -> None:
        proxy = self.proxy()
        for seed in seeds(3):
            # With the small limit, an entry that is alone in its append has parts.
            limits: Any = {"RECORD_BYTES_MAX": 30, "PART_LENGTH": 20} if seed % 2 else {"PART_LENGTH": parts.PART_LENGTH}
            with self.subTest(seed=seed), mock.patch.multiple(parts, **limits):
                self.prefix = f"{self.name()}/"
                run(self.compare(random.Random(seed), proxy))

    async def compare(self, chance: random.Random, proxy: Proxy) -> None:
        stores = [self.store(proxy), self.store(proxy)]
        sessions, subpaths = chance.sample(IDS, 2), [None, None, chance.choice(IDS)]
        model: dict[tuple[str, str | None], list[Any]] = {}
        for step in range(80):
            store, session, subpath = chance.choice(stores), chance.choice(sessions), chance.choice(subpaths)
            key: SessionKey = {"project_key": "p", "session_id": session}
            if subpath:
                key["subpath"] = subpath
            action = chance.randrange(10)
            if action < 6:
                batch = entries(
                    *(chance.choice([None, None, None, *"abcdef"]) for _ in range(chance.randint(1, 3))), customTitle=f"{step}\ud83d"
                )
                proxy.script(*chance.choice([[], [], [REFUSED], IN_DOUBT, [{"fault": "duplicate"}], [{"fault": "drop-after"}]]))
                try:
                    await store.append(key, batch)
                except UrsulaError:
                    await chance.choice([lambda: store.append(key, batch), store.flush])()  # noqa: B023
                proxy.script()
                stored = model.setdefault((session, subpath), [])
                for entry in batch:
                    if "uuid" not in entry or all(entry["uuid"] != other.get("uuid") for other in stored):
                        stored.append(entry)
            elif action == 6:
                await store.delete(key)
                model = {(s, p): value for (s, p), value in model.items() if s != session or (subpath and p != subpath)}
            else:
                self.assertEqual(await store.load(key), model.get((session, subpath)))
                self.assertCountEqual(await store.list_subkeys(key), [p for s, p in model if s == session and p])
                summaries = {s: fold_session_summary(None, KEY, value)["data"] for (s, p), value in model.items() if not p}
                self.assertEqual({one["session_id"]: one["data"] for one in await store.list_session_summaries("p")}, summaries)

    def test_concurrent_stores_keep_each_uuid_once_and_in_order(self) -> None:
        uuids = [str(n) for n in range(20)]

        async def work() -> None:
            stores = [self.store() for _ in range(3)]
            await asyncio.gather(*(store.append(KEY, entries(uuid)) for uuid in uuids for store in stores))

        run(work())
        self.assertEqual(data_of(self.main.read()), entries(*uuids))

    def test_a_failed_batch_is_logged_and_never_overtaken(self) -> None:
        store = self.store(proxy := self.proxy())
        proxy.script({**REFUSED, "times": 100})
        with self.assertLogs("ursula_client", "ERROR") as logs:
            for batch in (entries("a", None), entries("a", None), entries("b")):
                self.assertRaises(UrsulaError, run, store.append(KEY, batch))
        self.assertEqual([line.split(":")[2][:9] for line in logs.output], ["2 entries", "3 entries"])
        self.assertRaises(UrsulaError, run, store.flush())
        self.assertRaises(UrsulaError, run, store.load(KEY))
        proxy.script()
        run(store.append(KEY, entries("c")))
        self.assertEqual(data_of(self.main.read()), entries("a", None, "b", "c"))

    def test_the_retry_of_an_append_with_an_unknown_outcome_adds_nothing(self) -> None:
        store = self.store(proxy := self.proxy())
        run(store.append(KEY, entries("a")))
        proxy.script(*IN_DOUBT)
        self.assertRaises(UrsulaError, run, store.append(KEY, entries(None, "b")))
        run(self.store().append(KEY, entries("c")))
        run(store.append(KEY, entries(None, "b")))
        self.assertEqual(data_of(self.main.read()), entries("a", None, "b", "c"))

    def test_a_cancelled_append_is_stored_once(self) -> None:
        store = self.store(proxy := self.proxy())
        run(store.append(KEY, entries("a")))
        proxy.script({"fault": "hang", "method": "POST"})

        async def work() -> None:
            append = asyncio.create_task(store.append(KEY, entries(None)))
            await asyncio.to_thread(lambda: next(self.main.follow(where="!/uuid")))
            append.cancel()
            await store.append(KEY, entries("b"))

        run(work())
        self.assertEqual(data_of(self.main.read()), entries("a", None, "b"))

    def test_endless_conflicts_fail_an_append_and_keep_its_entries(self) -> None:
        store = self.store(proxy := self.proxy())
        run(store.append(KEY, entries("a")))
        proxy.script({**refusal(412, "offset_mismatch"), "method": "POST", "times": 1000})
        self.assertRaisesRegex(ConflictError, "keeps refusing", run, store.append(KEY, entries("b")))

        proxy.script()
        run(self.store().append(KEY, entries("c")))
        run(store.flush())
        self.assertEqual(data_of(self.main.read()), entries("a", "c", "b"))

    def test_a_full_backlog_ends_the_transcript_instead_of_leaving_a_gap(self) -> None:
        store = self.store(proxy := self.proxy())
        run(store.append(KEY, entries("a")))
        proxy.script(REFUSED)
        with mock.patch("ursula_client.integrations.claude.store.BACKLOG_BYTES_MAX", 10):
            self.assertRaises(UrsulaError, run, store.append(KEY, entries("b")))
        self.assertRaisesRegex(UnavailableError, "are lost", run, store.append(KEY, entries("c")))
        self.assertRaisesRegex(UnavailableError, "are lost", run, store.flush())
        self.assertEqual(run(store.load(KEY)), entries("a"))
        run(store.append(KEY, entries("d")))
        self.assertEqual(data_of(self.main.read()), entries("a", "d"))

    def test_an_entry_that_can_never_be_stored_fails_flush_and_leaves_no_gap(self) -> None:
        deep: Any = 0
        for _ in range(127):
            deep = [deep]
        for case, value in {"NaN": float("nan"), "a set": {1}, "deep": deep}.items():
            with self.subTest(case):
                store, key = self.store(), KEY.copy()
                key["session_id"] = case
                run(store.append(key, entries("a")))
                with self.assertLogs("ursula_client", "ERROR"):
                    self.assertRaises(UrsulaError, run, store.append(key, entries("b", value=value) + entries("c")))
                self.assertRaises(UrsulaError, run, store.append(key, entries("d")))
                self.assertRaises(UrsulaError, run, store.flush())
                self.assertEqual(run(self.store().load(key)), entries("a"))
                run(store.delete(key))
                run(store.flush())

    def test_stores_a_batch_that_is_larger_than_an_append(self) -> None:
        batch = entries(*"abcdef", text="x" * (3 << 20))
        run(self.store().append(KEY, batch))
        self.assertTrue(run(self.store().load(KEY)) == batch)

    def test_stores_an_entry_that_is_larger_than_an_append(self) -> None:
        batch = entries("a") + entries("b", text='é"' * (4 << 20) + "\ud83d") + entries("c")
        for _ in range(2):
            run(self.store().append(KEY, batch))
        self.assertTrue(run(self.store().load(KEY)) == batch)

    def test_an_entry_in_parts_counts_once_and_only_as_a_whole(self) -> None:
        store, large = self.store(proxy := self.proxy()), entries(None, customTitle="long " * 20)
        run(store.append(KEY, entries("a")))
        with mock.patch.multiple(parts, RECORD_BYTES_MAX=100, PART_LENGTH=50):
            proxy.script({**REFUSED, "skip": 2})
            self.assertRaises(UrsulaError, run, store.append(KEY, large))
            self.assertEqual(run(self.store().load(KEY)), entries("a"))
            run(self.store().append(KEY, entries("b")))
            # The conflict, two parts, and the last one, whose response is lost.
            proxy.script({**IN_DOUBT[0], "skip": 3}, REFUSED)
            self.assertRaises(UrsulaError, run, store.flush())
            self.assertEqual(run(self.store().load(KEY)), entries("a", "b") + large)
            run(store.flush())
        self.assertEqual(run(self.store().load(KEY)), entries("a", "b") + large)

    def test_a_list_between_two_parts_caches_no_summary(self) -> None:
        run(self.store().append(KEY, entries("a")))
        for number, text in enumerate(['{"type":"x","custom', 'Title":"late"}']):
            self.main.append({"type": "ursula-part", "number": number, "count": 2, "text": text})
            (summary,) = run(self.store().list_session_summaries("p"))
            self.assertEqual("late" in summary["data"].values(), number == 1)

    def test_an_append_and_a_list_read_no_entries(self) -> None:
        store = self.store(proxy := self.proxy())
        run(store.append(KEY, entries("a")))
        before = len(proxy.report()["requests"])
        run(store.append(KEY, entries("b")))
        run(store.list_session_summaries("p"))
        self.assertEqual([request["method"] for request in proxy.report()["requests"][before:]], ["POST", "PATCH", "GET"])

    def test_a_forgotten_transcript_still_drops_repeats(self) -> None:
        store = self.store()
        with mock.patch("ursula_client.integrations.claude.store.IDLE_TRANSCRIPTS_MAX", 0):
            run(store.append(KEY, entries("a")))
            run(store.append({**KEY, "session_id": "other"}, entries("a")))
            self.assertEqual(len(store._transcripts), 1)
            run(store.append(KEY, entries("a", "b")))
        self.assertEqual(data_of(self.main.read()), entries("a", "b"))

    def test_loads_a_trimmed_session_only_on_request(self) -> None:
        run(self.store().append(KEY, entries("a")))
        self.main.trim("now")
        self.assertRaisesRegex(TrimmedError, "partial=True", run, self.store().load(KEY))

        run(self.store().append(KEY, entries("b")))
        self.assertRaisesRegex(TrimmedError, "partial=True", run, self.store().load(KEY))
        self.assertEqual(run(self.store(partial=True).load(KEY)), entries("b"))

    def test_a_warning_is_not_repeated_for_each_turn(self) -> None:
        store = self.store(proxy := self.proxy())
        run(store.append(KEY, entries("a")))
        proxy.script({**REFUSED, "method": "PATCH", "times": 100})
        with self.assertLogs("ursula_client", "WARNING") as logs:
            for uuid in "bcd":
                run(store.append(KEY, entries(uuid)))
                run(store.load(KEY))
        self.assertEqual(["attributes" in line for line in logs.output], [True])

    def test_a_deleted_session_keeps_its_name_until_its_fork_is_deleted(self) -> None:
        store = self.store()
        run(store.append(KEY, entries("a")))
        fork = self.main.fork(f"{self.prefix}p/fork")
        run(store.delete(KEY))
        self.assertIsNone(run(store.load(KEY)))
        self.assertEqual([one["session_id"] for one in run(store.list_session_summaries("p"))], ["fork"])
        self.assertRaisesRegex(UrsulaError, "stream_gone", run, store.append(KEY, entries("b")))
        fork.delete()
        self.assertEqual(run(store.load(KEY)), entries("b"))

    def test_attributes_follow_the_entries_and_keep_a_changed_title(self) -> None:
        steps: list[tuple[Any, str]] = [
            ({"type": "user", "message": {"content": [{"type": "text", "text": "two\nlines"}]}}, "running"),
            ({"type": "assistant", "isApiErrorMessage": True}, "failed"),
            ({"type": "user", "message": {"content": "[Request interrupted by user]"}}, "stopped"),
            ({"type": "user", "message": {"content": "<command-name>/cost</command-name>"}}, "stopped"),
        ]
        title = "two lines"
        for entry, status in steps:
            run(self.store(attributes={"user": "ada"}).append(KEY, [entry]))
            found = self.main.attributes().data
            self.assertEqual((found["title"], found["status"], found["user"]), (title, status, "ada"))
            self.main.update_attributes({"title": (title := "renamed")})

    def test_does_not_block_the_event_loop(self) -> None:
        async def work(url: str) -> Any:
            async with UrsulaSessionStore(url, prefix=self.prefix) as store:
                await store.append(KEY, entries("a"))
                loaded = await store.load(KEY)
                await store.list_session_summaries("p")
                await store.delete(KEY)
                return loaded

        self.assertEqual(self.assert_loop_turns(work), entries("a"))
