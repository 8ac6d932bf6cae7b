"""A parser of server-sent events. clients/testing/vectors/sse.json tests it."""

from __future__ import annotations

import re
from dataclasses import dataclass

from .errors import malformed

# The longest event or line. A record of 16 MiB has up to six times its size in JSON.
EVENT_BYTES_MAX = 128 << 20
BYTE_ORDER_MARK = b"\xef\xbb\xbf"
ANNOUNCEMENT = re.compile(rb"heartbeat=(\d{1,20})")


@dataclass(slots=True)
class ServerEvent:
    event: str
    data: str
    id: str


class Parser:
    """Turns the parts of a body into events."""

    def __init__(self) -> None:
        self.retry_ms: int | None = None
        """The last reconnection time that the server asked for."""
        self.heartbeat_ms: int | None = None
        """The last interval of heartbeats that the server announced."""
        self.hint: str | None = None
        """The last advice of the server for people."""
        self._pieces: list[bytes] = []
        """The start of the current line."""
        self._bytes = 0
        """What has arrived since the last empty line, to within one part."""
        self._after_cr = False
        self._is_first = True
        self._event = "message"
        self._data: list[bytes] = []
        self._id = ""

    def feed(self, data: bytes) -> list[ServerEvent]:
        """The events that end in this part of the body."""
        if self._after_cr and data.startswith(b"\n"):
            data = data[1:]
            self._after_cr = False
        if not data:
            return []
        self._bytes += len(data)
        if self._bytes > EVENT_BYTES_MAX:
            raise malformed("an event has no end")
        self._after_cr = data.endswith(b"\r")
        if b"\r" in data:
            data = data.replace(b"\r\n", b"\n").replace(b"\r", b"\n")
        if b"\n" not in data:
            self._pieces.append(data)
            return []
        lines = b"".join((*self._pieces, data)).split(b"\n")
        self._pieces = [lines.pop()]
        if self._is_first:
            self._is_first = False
            lines[0] = lines[0].removeprefix(BYTE_ORDER_MARK)
        events = []
        for line in lines:
            if line:
                self._field(line)
            else:
                if self._data:
                    text = b"\n".join(self._data).decode(errors="replace")
                    events.append(ServerEvent(self._event, text, self._id))
                    self._data = []
                self._event, self._bytes = "message", 0
        return events

    def _field(self, line: bytes) -> None:
        name, _, value = line.partition(b":")
        if value.startswith(b" "):
            value = value[1:]
        if name == b"data":
            self._data.append(value)
        elif name == b"event":
            self._event = value.decode(errors="replace") or "message"
        elif name == b"id":
            if b"\0" not in value:
                self._id = value.decode(errors="replace")
        elif name == b"retry" and value.isdigit():
            self.retry_ms = int(value)
        elif not name and (announced := ANNOUNCEMENT.fullmatch(value)):
            self.heartbeat_ms = int(announced[1])
        elif not name and value.startswith(b"hint="):
            self.hint = value.removeprefix(b"hint=").decode(errors="replace")
