"""The methods that the SDK calls, the names of streams, and the limits of memory. All work runs in the library's event loop."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from types import TracebackType
from typing import Any

from claude_agent_sdk import SessionKey, SessionListSubkeysKey, SessionStore, SessionStoreEntry, SessionStoreListEntry, SessionSummaryEntry

from ...read.descriptions import StreamDetails
from ...transport.errors import UnavailableError, UrsulaError, log
from ...write.losses import Loss
from .. import liveness, runs
from .summaries import summary_of
from .transcript import FRAMEWORK, Transcript

# What all backlogs may hold after a failure.
BACKLOG_BYTES_MAX = 64 << 20
# What is remembered of transcripts that are not in use. The next append to a forgotten one reads its stream.
IDLE_TRANSCRIPTS_MAX = 256
IDLE_UUIDS_MAX = 200_000
SUMMARIES_IN_FLIGHT_MAX = 8


class UrsulaSessionStore(SessionStore):
    """Stores each transcript of the Claude Agent SDK in a stream.

    The SDK does not raise the errors of `append`. The store logs them and keeps the entries; `flush` stores them or raises.

    Args:
        client: the URL of a server or of a bucket, or a client.
        prefix: what the names of the streams begin with.
        attributes: further attributes of each stream.
        partial: loads a trimmed session without its beginning, instead of failing.
    """

    def __init__(
        self, client: runs.Client, *, prefix: str = "claude/", attributes: Mapping[str, Any] | None = None, partial: bool = False
    ) -> None:
        self._partial = partial
        self._connection = runs.Connection(client)
        self._prefix, self._attributes = prefix, dict(attributes or {})
        self._transcripts: dict[str, Transcript] = {}
        """By the name of the stream, the least recently used first."""
        self._loss: UrsulaError | None = None
        self._unreported: Loss | None = None
        """Set from a failed append until its entries are stored, or `flush` has raised."""

    async def append(self, key: SessionKey, entries: list[SessionStoreEntry]) -> None:
        """Returns when the entries are stored, except those with a `uuid` that the transcript has."""
        if entries:
            # The SDK does not repeat a batch whose append it has cancelled.
            await self._connection.run_with_last_attempt(self._append(with_texts(key), list(entries)))

    async def load(self, key: SessionKey) -> list[SessionStoreEntry] | None:
        """All entries, or `None` if there are none."""
        return await self._connection.run(self._load(with_texts(key)))

    async def list_sessions(self, project_key: str) -> list[SessionStoreListEntry]:
        """The sessions of a project, each with the server's time of its last append."""
        children = await self._connection.run(self._sessions(project_key))
        return [{"session_id": id, "mtime": mtime_of(details)} for id, details in children]

    async def list_session_summaries(self, project_key: str) -> list[SessionSummaryEntry]:
        """The same with the SDK's summary of each."""
        return await self._connection.run(self._summaries(runs.id_text(project_key)))

    async def list_subkeys(self, key: SessionListSubkeysKey) -> list[str]:
        """The subpaths of a session, such as those of its subagents."""
        return await self._connection.run(self._subkeys(with_texts({"project_key": key["project_key"], "session_id": key["session_id"]})))

    async def delete(self, key: SessionKey) -> None:
        """Deletes a session with all its subpaths, or one subpath."""
        await self._connection.run(self._delete(with_texts(key)))

    async def flush(self) -> None:
        """Stores the entries of failed appends, or raises. The end of an `async with` block does the same."""
        await self._connection.run(self._flush())

    def stream_name(self, key: SessionKey) -> str:
        """The name of the stream of a key."""
        name = self._folder(key["project_key"]) + runs.segment(key["session_id"])
        return name if (subpath := key.get("subpath")) is None else f"{name}/{runs.segment(subpath)}"

    async def __aenter__(self) -> UrsulaSessionStore:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        # After a cancellation or Ctrl-C the program must not wait for a server. Each failed append is in the log.
        if error is None or isinstance(error, Exception):
            await self.flush()
        else:
            self._connection.start(liveness.leave(self))

    def _folder(self, project_key: str) -> str:
        return f"{self._prefix}{runs.segment(project_key)}/"

    async def _append(self, key: SessionKey, batch: list[SessionStoreEntry]) -> None:
        with self._using(key) as transcript:
            is_retry = batch == transcript.failed_batch
            transcript.enqueue(batch)
            try:
                async with transcript.lock:
                    await transcript.drain()
            except BaseException as error:
                # That includes the cancellation with which the SDK ends a slow append.
                if transcript.backlog:
                    transcript.failed_batch = batch
                    self._unreported = self._unreported or Loss()
                    if not is_retry:
                        reason = str(error) or type(error).__name__
                        message = "%d entries of %s are not stored, and wait for the next append or flush(): %s"
                        log.error(message, sum(len(chunk.entries) for chunk in transcript.backlog), transcript.stream.name, reason)
                    self._limit_backlog(transcript)
                raise

    def _limit_backlog(self, failed: Transcript) -> None:
        size = sum(chunk.bytes for transcript in self._transcripts.values() for chunk in transcript.backlog)
        if size > BACKLOG_BYTES_MAX and not failed.lock.locked():
            message = f"entries of {failed.stream.name} are lost, because too many wait for the server: resume the session (abandoned)"
            self._loss = failed.loss = UnavailableError(message, code="abandoned")
            failed.backlog.clear()
            failed.failed_batch = None
            log.error("%s", message)

    async def _load(self, key: SessionKey) -> list[SessionStoreEntry] | None:
        async with self._locked(key) as transcript:
            return await transcript.load(self._partial)

    async def _sessions(self, project_key: str) -> list[tuple[str, StreamDetails]]:
        folder = self._folder(project_key)
        sessions = await self._children(folder)
        if not sessions:
            await runs.check_readable(self._connection.client, folder)
        return sessions

    async def _children(self, folder: str) -> list[tuple[str, StreamDetails]]:
        """The streams directly in a folder, each with the id that its name stands for."""
        children = []
        for details in (await self._connection.client.folders(folder)).streams:
            segment = details.name.removeprefix(folder)
            id = details.attributes.get("long_id") if "~~" in segment else runs.id_of(segment)
            if isinstance(id, str) and runs.segment(id) == segment:
                children.append((id, details))
        return children

    async def _summaries(self, project_key: str) -> list[SessionSummaryEntry]:
        children = iter(await self._sessions(project_key))
        summaries: list[SessionSummaryEntry] = []

        async def work() -> None:
            for id, details in children:
                key: SessionKey = {"project_key": project_key, "session_id": id}
                data = await summary_of(self._connection.client.stream(details.name), key, details)
                if data is not None:
                    summaries.append({"session_id": id, "mtime": mtime_of(details), "data": data})

        await asyncio.gather(*(work() for _ in range(SUMMARIES_IN_FLIGHT_MAX)))
        return summaries

    async def _subkeys(self, session: SessionKey) -> list[str]:
        folder = f"{self.stream_name(session)}/"
        await runs.check_readable(self._connection.client, folder)
        stored = [id for id, _ in await self._children(folder)]
        waiting = [one.key["subpath"] for name, one in self._transcripts.items() if name.startswith(folder) and one.backlog]
        return list(dict.fromkeys(stored + waiting))

    async def _delete(self, key: SessionKey) -> None:
        # The session goes last, so that it is still listed after a failure.
        for subpath in await self._subkeys(key) if key.get("subpath") is None else ():
            await self._delete({**key, "subpath": subpath})
        with self._using(key) as transcript:
            earlier = list(transcript.backlog)
            async with transcript.lock:
                await transcript.delete(earlier)

    async def _flush(self) -> None:
        async def drain(key: SessionKey) -> None:
            async with self._locked(key) as transcript:
                await transcript.drain()

        keys = [transcript.key for transcript in self._transcripts.values() if transcript.backlog]
        results = await asyncio.gather(*map(drain, keys), return_exceptions=True)
        # The entries do not show the end of a turn that the program has left, or whose budget is spent.
        await liveness.leave(self)
        loss, self._loss = self._loss, None
        if error := loss or next(filter(None, results), None):
            self._note_reported()
            raise error

    def _note_reported(self) -> None:
        if self._unreported:
            self._unreported.note_reported()
        self._unreported = None

    @asynccontextmanager
    async def _locked(self, key: SessionKey) -> AsyncIterator[Transcript]:
        with self._using(key) as transcript:
            async with transcript.lock:
                yield transcript

    @contextmanager
    def _using(self, key: SessionKey) -> Iterator[Transcript]:
        name = self.stream_name(key)
        transcript = self._transcripts.pop(name) if name in self._transcripts else self._open(name, key)
        self._transcripts[name] = transcript
        transcript.users += 1
        try:
            yield transcript
        finally:
            self._evict()
            transcript.users -= 1
            if self._unreported and not self._loss and not any(one.backlog for one in self._transcripts.values()):
                self._note_reported()

    def _open(self, name: str, key: SessionKey) -> Transcript:
        id = key.get("subpath", key["session_id"])
        own = self._attributes | ({"long_id": id} if "~~" in runs.segment(id) else {})
        stream = self._connection.client.stream(name, attributes=runs.attributes(FRAMEWORK, own))
        return Transcript(stream, key, own, self)

    def _evict(self) -> None:
        count = uuids = 0
        for name, transcript in reversed(list(self._transcripts.items())):
            if not (transcript.users or transcript.backlog):
                count, uuids = count + 1, uuids + len(transcript.digest.uuids)
                if count > IDLE_TRANSCRIPTS_MAX or uuids > IDLE_UUIDS_MAX:
                    del self._transcripts[name]


def with_texts(key: SessionKey) -> SessionKey:
    """A copy that the caller cannot change, with a text for each id."""
    copy: SessionKey = {"project_key": runs.id_text(key["project_key"]), "session_id": runs.id_text(key["session_id"])}
    if (subpath := key.get("subpath")) is not None:
        copy["subpath"] = runs.id_text(subpath)
    return copy


def mtime_of(details: StreamDetails) -> int:
    time = details.appended_at or details.created_at
    return round(time.timestamp() * 1000) if time else 0
