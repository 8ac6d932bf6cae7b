"""An append and its result, in both of their forms: a plain request, and a line of a shared one. Pure."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from json.encoder import encode_basestring_ascii as quoted
from typing import Any

from ..transport import retries
from ..transport.media import is_json
from ..transport.retries import Answer, Failure

# For batches and shared requests. Proxies often limit a body to 1 MB.
REQUEST_BYTES = 512 << 10
# The numbers, the names of members and the padding of a line.
ENVELOPE_BYTES = 80
# The errors that describe the stream or the producer.
REFUSALS = ("offset_mismatch", "producer_epoch_stale", "producer_epoch_start", "producer_gap", "stream_closed", "stream_not_found")
# Programs find these members of a result in `UrsulaError.headers`, whichever way their append was sent.
PUBLIC_HEADERS = {
    "next_offset": "stream-next-offset",
    "closed": "stream-closed",
    "producer_epoch": "producer-epoch",
    "producer_seq": "producer-seq",
    "producer_expected_seq": "producer-expected-seq",
    "producer_received_seq": "producer-received-seq",
    "retry_after": "retry-after",
}


@dataclass(slots=True)
class Append:
    """What to store."""

    body: bytes
    settings: Mapping[str, str]
    """The headers with which a missing stream is created."""
    closes: bool = False
    condition: str | None = None
    creates: bool = False
    """Whether its line creates a missing stream. A plain request never does."""
    more: Sequence[bytes] = ()
    """Further records, with the next numbers of the producer. Each has a line, and a plain request leaves them out."""


@dataclass(slots=True)
class Stamp:
    """How the server recognises the copies of an append."""

    producer: str
    epoch: int
    seq: int = 0


@dataclass(slots=True)
class Stored:
    """The stream has the append."""

    tail: str
    is_repeat: bool
    """An earlier copy was stored, so the tail may lie after appends of others."""
    more: Sequence[str] = ()
    """The tails after its further records, as far as they are stored."""
    is_rest_unknown: bool = False
    """Whether the other ones may be stored."""


@dataclass(slots=True)
class Refused:
    """The stream has not taken this copy of the append. A proxy may have sent an earlier one."""

    failure: Failure
    tail: str
    epoch: int | None
    """The current epoch of the producer."""
    seq: int | None
    """Its last accepted sequence number."""
    expected_seq: int | None
    is_of_line: bool = False

    def confirms(self, stamp: Stamp) -> bool:
        """Whether an earlier copy was stored before the stream was closed."""
        if self.failure.code != "stream_closed" or self.seq is None:
            return False
        return self.epoch == stamp.epoch and self.seq >= stamp.seq

    def supersedes(self, stamp: Stamp) -> bool:
        """Whether another writer has taken over. The server then no longer knows what the earlier epoch has stored."""
        return self.epoch is not None and self.epoch > stamp.epoch


Result = Stored | Refused | Failure


def headers_of(content_type: str, append: Append, stamp: Stamp) -> dict[str, str]:
    headers = {
        "content-type": content_type,
        "producer-id": stamp.producer,
        "producer-epoch": str(stamp.epoch),
        "producer-seq": str(stamp.seq),
    }
    if append.closes:
        headers["stream-closed"] = "true"
    if append.condition is not None:
        headers["if-match"] = f'"{append.condition}"'
    return headers


def result_of_response(response: Answer | Failure) -> Result:
    if isinstance(response, Answer):
        return Stored(response.header("stream-next-offset"), response.status == 204)
    if response.code not in REFUSALS:
        return response
    headers = response.headers or {}
    return Refused(
        response,
        tail=headers.get("stream-next-offset", ""),
        epoch=retries.number_in(headers, "producer-epoch"),
        seq=retries.number_in(headers, "producer-seq"),
        expected_seq=retries.number_in(headers, "producer-expected-seq"),
    )


class LineEncoder:
    """Writes the lines of one producer."""

    __slots__ = ("_is_json", "_start")

    def __init__(self, stream: str, content_type: str, producer: str) -> None:
        self._is_json = is_json(content_type)
        typed = "" if self._is_json else f',"content_type":{quoted(content_type)}'
        self._start = f'{{"stream":{quoted(stream)}{typed},"producer":{{"id":{quoted(producer)}'.encode()

    def size_of(self, record: bytes) -> int:
        """An upper bound for the line of a record that is not JSON."""
        return len(self._start) + ENVELOPE_BYTES + len(record) * 4 // 3

    def lines_of(self, append: Append, stamp: Stamp) -> list[bytes]:
        options = b',"close":true' if append.closes else b""
        if append.condition is not None:
            options += b',"if_match":' + quoted(append.condition).encode()
        if append.creates:
            options += b',"create":' + creation_of(append.settings)

        lines = [self._line(stamp.epoch, stamp.seq, options, append.body)]
        if append.more:
            lines += (self._line(stamp.epoch, seq, b"", record) for seq, record in enumerate(append.more, stamp.seq + 1))
        return lines

    def _line(self, epoch: int, seq: int, options: bytes, body: bytes) -> bytes:
        """The encoder of JSON writes no line breaks."""
        if body:
            body = b',"data":' + body if self._is_json else b',"base64":"%b"' % b64encode(body)
        return b'%b,"epoch":%d,"seq":%d}%b%b}\n' % (self._start, epoch, seq, options, body)


def creation_of(settings: Mapping[str, str]) -> bytes:
    """The members of `create` have the names of their headers."""
    members = []
    for header, value in settings.items():
        name = header.removeprefix("stream-").replace("-", "_")
        members.append(f'"{name}":{value if name == "attributes" else quoted(value)}')
    return f"{{{','.join(members)}}}".encode()


def result_of_line(line: Mapping[str, Any]) -> Result:
    if "error" not in line:
        return Stored(line["next_offset"], line["status"] == 204)
    headers = {name: str(line[member]).lower() for member, name in PUBLIC_HEADERS.items() if member in line}
    failure = retries.of_server(line["error"], line["status"], headers, line.get("retry_after", 0) * 1000)
    if failure.code not in REFUSALS:
        return failure
    return Refused(
        failure,
        tail=line.get("next_offset", ""),
        epoch=line.get("producer_epoch"),
        seq=line.get("producer_seq"),
        expected_seq=line.get("producer_expected_seq"),
        is_of_line=True,
    )
