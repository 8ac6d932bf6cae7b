"""The checkpointer: LangGraph's interface on top of threads. The methods for asyncio run those for threads in workers."""

from __future__ import annotations

import itertools
import random
import weakref
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import wait
from functools import partial
from typing import Any, cast

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointMetadata,
    CheckpointTuple,
    DeltaChannelHistory,
    get_checkpoint_id,
    get_serializable_checkpoint_metadata,
)
from langgraph.checkpoint.serde.base import SerializerProtocol

from ...read.descriptions import StreamDetails
from .. import runs
from . import messages
from .compaction import compact, early_writes
from .group import LINGER_SECONDS
from .history import History, Place, digest, place_of
from .run import CHECKPOINT_RUN, DEFAULT_PREFIX, Run
from .thread import Thread
from .threads import Threads, in_worker, text_of
from .values import Codec, Json

STRATEGIES = ("keep_latest", "delete")


class UrsulaSaver(BaseCheckpointSaver[Any]):
    """Stores each thread of a graph in a stream. One instance serves threads and event loops alike.

    Args:
        client: the URL of a server or a bucket, or a client.
        prefix: what the names of the streams begin with.
        attributes: more attributes for each stream that lacks them.
        serde: the serializer. Only with LangGraph's `JsonPlusSerializer`, streams get a title and readable messages.
        cache_bytes: how much of recently used threads stays in memory.
    """

    def __init__(
        self,
        client: runs.Client = "http://127.0.0.1:4437",
        *,
        prefix: str = "langgraph/",
        attributes: Mapping[str, Any] | None = None,
        serde: SerializerProtocol | None = None,
        cache_bytes: int = 64 << 20,
    ) -> None:
        super().__init__(serde=serde)
        self._attributes = dict(attributes or {})
        self._connection = runs.Connection(client)
        self._prefix = prefix
        self._threads = Threads(self._connection, prefix, cache_bytes)
        self._recorded: weakref.WeakValueDictionary[str, Run] = weakref.WeakValueDictionary()
        """The run that is being recorded for the stream of a thread."""
        self._warned: set[str | None] = set()

    @property
    def _codec(self) -> Codec:
        # LangGraph makes shallow copies of a saver, and gives them other serializers.
        return Codec(self.serde)

    def stream_name(self, thread_id: object) -> str:
        """The name of the stream of a thread."""
        return self._threads.name_of(thread_id)

    # Reading

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        thread_id, ns = address_of(config)

        def find(history: History) -> CheckpointTuple | None:
            record = history.find(ns, get_checkpoint_id(config))
            return None if record is None else self._tuple(thread_id, history, record)

        with self._threads.use(self.stream_name(thread_id), self._codec, thread_id) as thread:
            if ns == "":
                # Each run begins here.
                thread.records.labelled = None
            return thread.read(find)

    def list(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> Iterator[CheckpointTuple]:
        wanted = (config or {}).get("configurable", {})
        thread_id, ns, id = wanted.get("thread_id"), wanted.get("checkpoint_ns"), wanted.get("checkpoint_id")
        end = before and get_checkpoint_id(before)

        def matches(record: Json) -> bool:
            if ns not in (None, record["ns"]) or (id and id != record["id"]) or (end and record["id"] >= end):
                return False
            metadata = self._codec.unpack(record["metadata"]) if filter else {}
            return all(metadata.get(field) == value for field, value in (filter or {}).items())

        def found() -> Iterator[CheckpointTuple]:
            for name in self._threads.names() if thread_id is None else [self.stream_name(thread_id)]:
                with self._threads.use(name, self._codec, thread_id) as thread:
                    history, records = thread.read(lambda history: (history, history.visible()), needs_all=True)
                owner = thread.records.thread_id if thread_id is None else thread_id
                for record in records:
                    if owner is not None and matches(record):
                        with thread.lock:
                            result = self._tuple(owner, history, record)
                        yield result

        return itertools.islice(found(), None if limit is None else max(limit, 0))

    def get_delta_channel_history(self, *, config: RunnableConfig, channels: Sequence[str]) -> Mapping[str, DeltaChannelHistory]:
        (thread_id, ns), codec = address_of(config), self._codec

        def replay(history: History, channel: str) -> DeltaChannelHistory:
            record = history.find(ns, get_checkpoint_id(config))
            ancestors = [*history.ancestors(record, channel)][::-1] if record else []
            writes = (write for ancestor in ancestors for write in history.writes_at(place_of(ancestor)) if write.channel == channel)
            result: DeltaChannelHistory = {"writes": [(write.task, channel, history.blobs.load(codec, write.key)) for write in writes]}
            if ancestors and channel in ancestors[0]["values"]:
                result["seed"] = history.blobs.load(codec, ancestors[0]["values"][channel])
            return result

        with self._threads.use(self.stream_name(thread_id), codec, thread_id) as thread:
            return thread.read(lambda history: {channel: replay(history, channel) for channel in channels})

    def _tuple(self, thread_id: object, history: History, record: Json) -> CheckpointTuple:
        codec, (ns, id) = self._codec, place_of(record)
        values = {channel: history.blobs.load(codec, key) for channel, key in record["values"].items()}
        return CheckpointTuple(
            config=config_of(thread_id, ns, id),
            checkpoint=cast(Checkpoint, {**codec.unpack(record["checkpoint"]), "channel_values": values}),
            metadata=codec.unpack(record["metadata"]),
            parent_config=config_of(thread_id, ns, record["parent"]) if record["parent"] else None,
            pending_writes=[(write.task, write.channel, history.blobs.load(codec, write.key)) for write in history.writes_at((ns, id))],
        )

    # Writing

    def get_next_version(self, current: Any, channel: None) -> Any:
        """A number, or a text in a thread that comes from one of LangGraph's own savers: the versions of a thread are compared."""
        if isinstance(current, str):
            # Those savers find a value by its version, so two branches of a thread must not have the same one.
            return f"{int(current.partition('.')[0]) + 1:032}.{random.getrandbits(53):016}"
        return (current or 0) + 1

    def put(
        self, config: RunnableConfig, checkpoint: Checkpoint, metadata: CheckpointMetadata, new_versions: ChannelVersions
    ) -> RunnableConfig:
        thread_id, ns = address_of(config)
        parent = get_checkpoint_id(config)
        metadata = get_serializable_checkpoint_metadata(config, metadata)
        codec, values = self._codec, checkpoint["channel_values"]
        changed = {channel: codec.serialise(value) for channel, value in values.items() if channel in new_versions}
        is_shown = ns == "" and messages.is_plain(self.serde)

        def build(history: History) -> Json:
            record = history.checkpoint_record(codec, (ns, parent), checkpoint, metadata, changed)
            if is_shown:
                record |= messages.news(values.get("messages"), history.checkpoints.get((ns, parent or ""), {}).get("shown"))
            return record

        with self._threads.use(self.stream_name(thread_id), codec, thread_id) as thread:
            attributes = thread.records.labelled or self._described()
            if is_shown and (thread.records.labelled is None or "title" not in attributes):
                attributes = self._described(messages.question_in(values))
            if run := self._recorded.get(thread.name):
                attributes = {**attributes, runs.PLACE + run.prefix: run.bucket}
            with thread.group.take(build) as together:
                thread.append(together, attributes)
            thread.label(attributes, self._warned)
            thread.publish_if_due(codec, self._warned)
        return config_of(thread_id, ns, checkpoint["id"])

    def put_writes(self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = "") -> None:
        (thread_id, ns), codec = address_of(config), self._codec
        place = ns, config["configurable"]["checkpoint_id"]
        numbered = [(WRITES_IDX_MAP.get(channel, n), channel, codec.serialise(value)) for n, (channel, value) in enumerate(writes)]
        if not numbered:
            return
        thread = self._threads.get(self.stream_name(thread_id), thread_id)
        stored = thread.group.join(lambda history: history.writes_record(codec, place, task_id, task_path, numbered))
        # With a `DeltaChannel`, LangGraph stores the checkpoint only after its writes.
        if "replays" not in thread.records.history.checkpoints.get(place, {}):
            wait([stored], LINGER_SECONDS)
        if not stored.done():
            with self._threads.lock(thread, codec):
                # The last holder of the lock may have taken them.
                if not stored.done():
                    with thread.group.take() as together:
                        thread.append(together, self._described())
        stored.result()

    def copy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        # A fork would be cheaper, but a source with a fork keeps its name and its space when it is deleted.
        def everything(history: History) -> Json | None:
            return self._batch(history, history.visible(), early_writes(history)) if history.latest else None

        name = self.stream_name(target_thread_id)
        with self._threads.use(self.stream_name(source_thread_id), self._codec, source_thread_id) as source:
            batch = source.read(everything, needs_all=True)
        if batch is not None:
            with self._threads.use(name, self._codec, target_thread_id) as target:
                target.append(lambda _: batch, attributes := self._described_by(batch))
                target.records.labelled = None
                target.label(attributes, self._warned)

    def _described(self, question: str = "") -> Json:
        return runs.attributes(messages.FRAMEWORK, self._attributes, text=question)

    def _described_by(self, batch: Json) -> Json:
        return self._described(next((message["content"] for message in batch.get("messages", ()) if message["role"] == "user"), ""))

    def _batch(self, history: History, kept: Sequence[Json], early: Iterable[Place]) -> Json:
        """One record with these checkpoints, the latest first, and the conversation for the console."""
        batch: Json = {"type": "batch", "records": compact(history, self._codec, kept, early)}
        key = next((record["values"].get("messages") for record in kept if record["ns"] == ""), None)
        if key and messages.is_plain(self.serde):
            batch["messages"] = messages.shown(history.blobs.load(self._codec, key))
        return batch

    # Removing

    def delete_thread(self, thread_id: str) -> None:
        with self._threads.use(self.stream_name(thread_id), self._codec, thread_id) as thread:
            # The thread goes last, because it says where its runs are.
            self._delete_recorded(thread, lambda _: True)
            thread.delete()

    def _delete_recorded(self, thread: Thread, selects: Callable[[StreamDetails], bool]) -> None:
        client = self._connection.client
        folder = f"{thread.name.removeprefix(self._prefix)}/"
        # Savers with other prefixes can have a thread with the same id, so a run must name its parent.
        where = {"/parent": thread.name}
        self._connection.call(runs.delete_recorded(client, thread.name, {DEFAULT_PREFIX: client.bucket}, where, folder, selects))

    def prune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        if strategy not in STRATEGIES:
            raise ValueError(f"the strategy is one of {', '.join(STRATEGIES)}, not {strategy!r}")
        for thread_id in checked_ids(thread_ids):
            if strategy == "delete":
                self.delete_thread(thread_id)
                continue
            with self._threads.use(self.stream_name(thread_id), self._codec, thread_id) as thread:
                # Rewriting a thread that loses nothing completes a prune that has stopped before its trim.
                self._keep(thread, lambda history, record: history.latest[record["ns"]] == record["id"])

    def delete_for_runs(self, run_ids: Sequence[str]) -> None:
        ids = checked_ids(run_ids)
        digests = set(map(digest, ids))
        segments = set(map(runs.segment, ids))

        def is_selected(run: StreamDetails) -> bool:
            return run.attributes.get(CHECKPOINT_RUN) in digests or run.name.rpartition("/")[2] in segments

        for name in self._threads.containing(digests):
            with self._threads.use(name, self._codec) as thread:
                before, records = thread.read(lambda history: (history, history.visible()), needs_all=True)
                thread.check_may_free()
                # After the checkpoints are gone, a repeated call would not find the thread.
                self._delete_recorded(thread, is_selected)
                rest = self._keep(thread, lambda _, record: record.get("run") not in digests)
                # The title can be a message of a deleted run. One that a user has chosen stays.
                if rest is not None and messages.is_plain(self.serde):
                    deleted = [record for record in reversed(records) if record["ns"] == "" and record.get("run") in digests]
                    thread.replace_title(map(partial(self._title_at, before), deleted), self._described_by(rest).get("title"))

    def _title_at(self, history: History, record: Json) -> str:
        keys = {channel: key for channel, key in record["values"].items() if channel in ("messages", "__start__")}
        return runs.title(messages.question_in({channel: history.blobs.load(self._codec, key) for channel, key in keys.items()}))

    def _keep(self, thread: Thread, keeps: Callable[[History, Json], bool]) -> Json | None:
        def rest(history: History) -> Json | None:
            if not history.checkpoints:
                return None
            early = [(ns, id) for ns, id in early_writes(history) if id > history.latest.get(ns, "")]
            return self._batch(history, [record for record in history.visible() if keeps(history, record)], early)

        return thread.replace(rest)

    # The same for asyncio

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return await in_worker(partial(self.get_tuple, config))

    async def alist(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[CheckpointTuple]:
        found = self.list(config, filter=filter, before=before, limit=limit)
        while (item := await in_worker(lambda: next(found, None))) is not None:
            yield item

    async def aget_delta_channel_history(self, *, config: RunnableConfig, channels: Sequence[str]) -> Mapping[str, DeltaChannelHistory]:
        return await in_worker(partial(self.get_delta_channel_history, config=config, channels=channels))

    async def aput(
        self, config: RunnableConfig, checkpoint: Checkpoint, metadata: CheckpointMetadata, new_versions: ChannelVersions
    ) -> RunnableConfig:
        return await in_worker(partial(self.put, config, checkpoint, metadata, new_versions))

    async def aput_writes(self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = "") -> None:
        await in_worker(partial(self.put_writes, config, writes, task_id, task_path))

    async def acopy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        await in_worker(partial(self.copy_thread, source_thread_id, target_thread_id))

    async def adelete_thread(self, thread_id: str) -> None:
        await in_worker(partial(self.delete_thread, thread_id))

    async def aprune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        await in_worker(partial(self.prune, thread_ids, strategy=strategy))

    async def adelete_for_runs(self, run_ids: Sequence[str]) -> None:
        await in_worker(partial(self.delete_for_runs, run_ids))


def address_of(config: RunnableConfig) -> tuple[object, str]:
    """The id of the thread, and the namespace."""
    return config["configurable"]["thread_id"], config["configurable"].get("checkpoint_ns") or ""


def config_of(thread_id: object, ns: str, id: str) -> RunnableConfig:
    return {"configurable": {"thread_id": thread_id, "checkpoint_ns": ns, "checkpoint_id": id}}


def checked_ids(ids: Sequence[str]) -> list[str]:
    # Each character of a text would be taken for an id, and its thread removed.
    if isinstance(ids, str):
        raise TypeError(f"expected a list of ids, not the text {ids!r}")
    return [text_of(id) for id in ids]
