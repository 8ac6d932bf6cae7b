"""Rewrites a part of a history as records that need nothing else: for pruning, copying and snapshots. No I/O."""

from __future__ import annotations

from collections.abc import Iterable

from .history import History, Place, digest, place_of
from .values import Codec, Json

FIELDS = ("type", "ns", "id", "parent", "checkpoint", "metadata", "values", "replays", "run", "shown")


def head_of(history: History, codec: Codec) -> Json:
    """What continuing the thread needs: the latest checkpoint of the graph, and of each subgraph that is running or keeps its state."""
    root = history.latest.get("", "")
    # The namespace of a subgraph without a state of its own has the id of a task after a colon.
    current = {ns: id for ns, id in history.latest.items() if id >= root or ":" not in ns}
    omitted = {*(history.omitted or ()), *(digest(ns) for ns in history.latest if ns not in current)}
    records = compact(history, codec, [history.checkpoints[place] for place in current.items()], early_writes(history))
    return {"type": "batch", "records": records, "omitted": sorted(omitted)}


def early_writes(history: History) -> list[Place]:
    """The checkpoints that have writes, but have not arrived yet."""
    return [place for place in history.writes if place not in history.checkpoints]


def compact(history: History, codec: Codec, kept: Iterable[Json], early: Iterable[Place]) -> list[Json]:
    """The records of these checkpoints with their writes, of what they need from their ancestors, and of the `early` writes."""
    records = {place_of(record): {field: record[field] for field in FIELDS if field in record} for record in kept}
    holds = held_channels(history, records.values())
    for place in holds.keys() - records.keys():
        ancestor = history.checkpoints[place]
        values = {channel: key for channel, key in ancestor["values"].items() if channel in holds[place]}
        records[place] = {field: ancestor[field] for field in ("type", "ns", "id", "parent")}
        records[place] |= {"values": values, "holds": sorted(holds[place])}
    rebased = Rebased(history, codec)
    result = []
    for ns, id in sorted({*records, *early}, key=lambda place: place[1]):
        record = records.get((ns, id), {})
        if record:
            result.append({**record, "blobs": rebased.take(record["values"].items(), are_values=True)})
        if writes := [write for write in history.writes_at((ns, id)) if write.channel in record.get("holds", [write.channel])]:
            blobs = rebased.take(((write.channel, write.key) for write in writes), are_values=False)
            result.append({"type": "writes", "ns": ns, "id": id, "writes": [list(write) for write in writes], "blobs": blobs})
    return result


def held_channels(history: History, kept: Iterable[Json]) -> dict[Place, set[str]]:
    """Maps each ancestor of the kept checkpoints to the delta channels that they replay from that ancestor."""
    holds: dict[Place, set[str]] = {}
    for record in kept:
        for channel in record.get("replays", ()):
            for ancestor in history.ancestors(record, channel):
                channels = holds.setdefault(place_of(ancestor), set())
                if channel in channels:
                    break
                channels.add(channel)
    return holds


class Rebased:
    """Hands out each blob once, with a base that was handed out before. Keys stay, so later deltas still find their bases."""

    def __init__(self, history: History, codec: Codec) -> None:
        self._blobs, self._codec = history.blobs, codec
        self._taken: set[str] = set()
        self._last: dict[str, str] = {}

    def take(self, keys: Iterable[tuple[str, str]], *, are_values: bool) -> Json:
        blobs: Json = {}
        for channel, key in keys:
            if key not in self._taken:
                blob = self._blobs[key]
                if "base" in blob and blob["base"] not in self._taken:
                    bases = [self._last.get(channel), self._blobs.largest(self._last.values())]
                    blob = self._blobs.encode(self._codec, (blob["type"], self._blobs.bytes_of(self._codec, key)), bases)
                blobs[key] = blob
                self._taken.add(key)
            if are_values:
                self._last[channel] = key
        return blobs
