"""The checkpoints and writes of one thread, as its records describe them, and the records that add to them. No I/O.

| `type` | fields |
|---|---|
| `checkpoint` | `ns`, `id`, `parent`, `checkpoint`, `metadata`, `values` (the key of the blob of each channel), `blobs` (the new ones) |
| `writes` | `ns`, `id`, `writes` (each with its task, index, path, channel and key), `blobs` |
| `batch` | `records`, which apply together. With `replaces`, everything before is void. |

A checkpoint can also have `run`, a digest of its run id, and `replays`: the channels that LangGraph rebuilds from the writes of its
ancestors (`DeltaChannel`). An ancestor that was removed stays for these channels only, which it lists in `holds`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from langgraph.checkpoint.base import Checkpoint

from .values import Blobs, Codec, Json, MissingError, Typed, new_key

# A namespace and a checkpoint id.
Place = tuple[str, str]


class Write(NamedTuple):
    task: str
    number: int
    path: str
    channel: str
    key: str


def digest(text: object) -> str:
    return hashlib.sha256(str(text).encode(errors="surrogatepass")).hexdigest()[:16]


def place_of(record: Json) -> Place:
    return record["ns"], record["id"]


class History:
    """All of a thread, or with `omitted` only its recent part: a question about the rest then raises `MissingError`."""

    def __init__(self, omitted: Iterable[str] | None = None) -> None:
        self.omitted = None if omitted is None else set(omitted)
        """Digests of the namespaces whose latest checkpoint is not here."""
        self.blobs = Blobs()
        self.checkpoints: dict[Place, Json] = {}
        self.writes: dict[Place, dict[tuple[str, int], Write]] = {}
        self.latest: dict[str, str] = {}

    def apply(self, record: Json) -> None:
        self.blobs.add(record.get("blobs", {}))
        if record["type"] == "batch":
            for part in record["records"]:
                self.apply(part)
        elif record["type"] == "writes":
            writes = self.writes.setdefault(place_of(record), {})
            for write in map(Write._make, record["writes"]):
                # Errors, interrupts and answers have negative numbers, and replace earlier ones.
                if write.number < 0 or (write.task, write.number) not in writes:
                    writes[write.task, write.number] = write
        elif "holds" in record:
            self.checkpoints.setdefault(place_of(record), record)
        else:
            self.checkpoints[place_of(record)] = record
            self.latest[record["ns"]] = max(record["id"], self.latest.get(record["ns"], ""))

    # Reading

    def find(self, ns: str, id: str | None) -> Json | None:
        """A checkpoint, or the latest of a namespace."""
        if not id and self.omitted and digest(ns) in self.omitted:
            raise MissingError(f"the namespace {ns}")
        if not (id := id or self.latest.get(ns)):
            return None
        record = self.checkpoints.get((ns, id))
        if record is not None and "holds" not in record:
            return record
        self.require_all()
        return None

    def visible(self) -> list[Json]:
        """All checkpoints, the latest first."""
        self.require_all()
        return sorted((record for record in self.checkpoints.values() if "holds" not in record), key=lambda r: r["id"], reverse=True)

    def require_all(self) -> None:
        if self.omitted is not None:
            raise MissingError("an earlier checkpoint")

    def writes_at(self, place: Place) -> list[Write]:
        """In the order in which LangGraph applies them."""
        return sorted(self.writes.get(place, {}).values(), key=lambda write: (write.path, write.task, write.number))

    def ancestors(self, record: Json, channel: str) -> Iterator[Json]:
        """The ancestors of a checkpoint, up to the first that has a value of the channel."""
        for _ in range(len(self.checkpoints)):
            if not record["parent"]:
                return
            parent = self.checkpoints.get((record["ns"], record["parent"]))
            if parent is None or channel not in parent.get("holds", [channel]):
                self.require_all()
                return
            yield (record := parent)
            if channel in record["values"]:
                return

    # New records

    def checkpoint_record(
        self,
        codec: Codec,
        parent_place: tuple[str, str | None],
        checkpoint: Checkpoint,
        metadata: Mapping[str, Any],
        changed: Mapping[str, Typed],
    ) -> Json:
        """The record of a checkpoint. `changed` has the values with new versions; others are stored if the parent lacks them."""
        ns, parent_id = parent_place
        parent = self.checkpoints.get((ns, parent_id or ""), {})
        inherited = parent.get("values", {})
        versions, given = checkpoint["channel_versions"], checkpoint["channel_values"]
        parent_versions = codec.unpack(parent["checkpoint"])["channel_versions"] if "checkpoint" in parent else {}
        values: dict[str, str] = {}
        blobs: Json = {}
        for channel, value in given.items():
            is_same = channel not in changed and channel in parent_versions and parent_versions[channel] == versions.get(channel)
            if is_same and channel in inherited:
                values[channel] = inherited[channel]
            else:
                values[channel] = self._store(codec, changed.get(channel) or codec.serialise(value), inherited, channel, blobs)
        rest = {field: value for field, value in checkpoint.items() if field != "channel_values"}
        record: Json = {"type": "checkpoint", "ns": ns, "id": checkpoint["id"], "parent": parent_id, "values": values, "blobs": blobs}
        record |= {"checkpoint": codec.pack(rest), "metadata": codec.pack(metadata)}
        deltas = {*(metadata.get("counters_since_delta_snapshot") or ()), *parent.get("replays", ())}
        if replays := sorted(channel for channel in deltas if channel in versions and channel not in given):
            record["replays"] = replays
        if metadata.get("run_id") is not None:
            record["run"] = digest(metadata["run_id"])
        return record

    def writes_record(self, codec: Codec, place: Place, task: str, path: str, writes: Sequence[tuple[int, str, Typed]]) -> Json:
        """The record of the writes of a task, each with its number and its channel."""
        ns, id = place
        # LangGraph can store writes before their checkpoint.
        values = (self.checkpoints.get(place) or self.checkpoints.get((ns, self.latest.get(ns, "")), {})).get("values", {})
        blobs: Json = {}
        rows = [[task, number, path, channel, self._store(codec, value, values, channel, blobs)] for number, channel, value in writes]
        return {"type": "writes", "ns": ns, "id": id, "writes": rows, "blobs": blobs}

    def _store(self, codec: Codec, value: Typed, before: Mapping[str, str], channel: str, blobs: Json) -> str:
        # The input of a subgraph and the argument of a `Send` often contain the conversation, which is the largest value of a parent.
        root = self.checkpoints.get(("", self.latest.get("", "")), {}).get("values", {})
        bases = [before.get(channel), self.blobs.largest(before.values()), self.blobs.largest(root.values())]
        key = new_key()
        blobs[key] = self.blobs.encode(codec, value, bases)
        self.blobs.remember(key, value[1])
        return key
