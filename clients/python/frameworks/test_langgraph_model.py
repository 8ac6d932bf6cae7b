"""Random operations of several savers on the same threads, compared with dictionaries of whole values."""

from __future__ import annotations

import copy
import random
import unittest
from typing import Any
from unittest import mock

from harness import FrameworkTest, seeds

from ursula_client.integrations.langgraph import delta
from ursula_client.langgraph import UrsulaSaver

STEPS = 70
NAMESPACES = ("", "", "", "memory", "task:1", "task:2")


def mutated(chance: random.Random, items: list[bytes]) -> list[bytes]:
    items, at = [*items], chance.randrange(len(items) + 1)
    new = chance.randbytes(chance.choice([1, 40, 700, 5000]))
    changes = [[*items, new], [*items, new], [*items[:at], new, *items[at + 1 :]], items[1:], [*items[at:], *items[:at]], items * 2]
    return chance.choice(changes)[-12:]


class DeltaTest(unittest.TestCase):
    def test_a_chain_rebuilds_each_value(self) -> None:
        for seed in seeds(30):
            chance, base = random.Random(seed), b""
            items: list[bytes] = []
            chain: list[tuple[list[delta.Edit], bytes]] = []
            for _ in range(30):
                value = b"".join(items := mutated(chance, items))
                chain.insert(0, delta.diff(base, value))
                self.assertTrue(delta.rebuild(len(base := value), chain) == value, f"seed {seed}")

    def test_a_sliding_window_costs_its_new_element(self) -> None:
        items = [b"the same beginning of each message" * 3 + random.Random(number).randbytes(200) for number in range(101)]
        self.assertLessEqual(len(delta.diff(b"".join(items[:-1]), b"".join(items[1:]))[1]), len(items[-1]))


class World:
    """The checkpoints by thread, namespace and id, each with its parent, its run, its content and its writes."""

    def __init__(self, test: unittest.TestCase, chance: random.Random, savers: list[UrsulaSaver]) -> None:
        self.test, self.chance, self.savers = test, chance, savers
        self.model: dict[tuple[str, str, str], dict[str, Any]] = {}

    def step(self, number: int) -> None:
        saver, thread, ns = self.chance.choice(self.savers), self.chance.choice("aab"), self.chance.choice(NAMESPACES)
        ids = sorted(place[2] for place in self.model if place[:2] == (thread, ns))
        id = self.chance.choice([ids[-1], ids[-1], self.chance.choice(ids)]) if ids else None
        action = self.chance.choices(["put", "write", "get", "list", "prune", "runs", "copy", "delete"], [24, 8, 14, 2, 2, 2, 1, 1])[0]
        if action == "put":
            self.put(saver, thread, ns, id, number)
        elif action == "write" and id:
            value = mutated(self.chance, self.model[thread, ns, id]["checkpoint"]["channel_values"].get("x", []))
            saver.put_writes(config(thread, ns, id), [("x", value)], f"task-{number:04}")
            self.model[thread, ns, id]["writes"].append((f"task-{number:04}", "x", value))
        elif action == "get":
            asked = self.chance.choice([None, None, id])
            found = saver.get_tuple(config(thread, ns, asked))
            self.test.assertTrue(
                described([found] if found else []) == ({(p := (thread, ns, asked or ids[-1])): self.model[p]} if ids else {})
            )
        elif action == "list":
            self.test.assertTrue(described([*saver.list(None)]) == self.model)
        elif action == "prune":
            saver.prune([thread])
            latest = {place[:2]: place for place in sorted(self.model)}
            self.model = {place: entry for place, entry in self.model.items() if place[0] != thread or latest[place[:2]] == place}
        elif action == "runs":
            saver.delete_for_runs([run := f"run-{self.chance.randrange(5)}"])
            self.model = {place: entry for place, entry in self.model.items() if entry["run"] != run}
        elif action in ("copy", "delete"):
            saver.delete_thread(thread)
            self.model = {place: entry for place, entry in self.model.items() if place[0] != thread}
            if action == "copy":
                saver.copy_thread("b" if thread == "a" else "a", thread)
                self.model |= {(thread, *place[1:]): copy.deepcopy(entry) for place, entry in self.model.items()}

    def put(self, saver: UrsulaSaver, thread: str, ns: str, parent: str | None, number: int) -> None:
        before = self.model[thread, ns, parent]["checkpoint"] if parent else {"channel_values": {}, "channel_versions": {}}
        values, changed = dict(before["channel_values"]), dict.fromkeys(self.chance.sample("xyz", self.chance.randrange(3)), number)
        for channel in changed:
            values[channel] = mutated(self.chance, values.get(self.chance.choice([channel, channel, "x"]), []))
            if self.chance.random() < 0.1:
                del values[channel]
        checkpoint: Any = {"id": f"{number:04}", "channel_values": values, "channel_versions": before["channel_versions"] | changed}
        run = f"run-{self.chance.randrange(5)}"
        saver.put(config(thread, ns, parent), checkpoint, {"run_id": run}, {**changed})
        self.model[thread, ns, checkpoint["id"]] = {"parent": parent, "run": run, "checkpoint": checkpoint, "writes": []}


def config(thread: str, ns: str, id: str | None) -> Any:
    return {"configurable": {"thread_id": thread, "checkpoint_ns": ns, "checkpoint_id": id}}


def described(found: list[Any]) -> dict[Any, dict[str, Any]]:
    return {
        tuple(each.config["configurable"].values()): {
            "parent": each.parent_config and each.parent_config["configurable"]["checkpoint_id"],
            "run": each.metadata["run_id"],
            "checkpoint": each.checkpoint,
            "writes": each.pending_writes,
        }
        for each in found
    }


class ModelTest(FrameworkTest):
    def test_savers_agree_with_the_model(self) -> None:
        for seed in seeds(4):
            chance, prefix = random.Random(seed), f"{self.name()}/"
            snapshots = mock.patch("ursula_client.integrations.langgraph.thread.SNAPSHOT_AFTER_BYTES", chance.choice([0, 20_000]))
            length = chance.choice([8000, 1 << 20])
            parts = mock.patch.multiple("ursula_client.integrations.parts", RECORD_BYTES_MAX=2 * length, PART_LENGTH=length)
            with self.subTest(seed=seed), snapshots, parts:
                world = World(
                    self, chance, [UrsulaSaver(self.server.url, prefix=prefix, cache_bytes=size) for size in (0, 40_000, 1 << 30)]
                )
                for number in range(STEPS):
                    world.step(number)
                self.assertTrue(described([*UrsulaSaver(self.server.url, prefix=prefix).list(None)]) == world.model)
