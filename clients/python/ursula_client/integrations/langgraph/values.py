"""Stores the values of channels and writes as blobs: whole, or as a delta of another blob. No I/O.

A blob is `{"type", "size", "data"}`, with `"base"` and `"edits"` if it is a delta, and `"cipher"` if its data is encrypted. Its key is
random and always stands for the same bytes, so a delta can miss its base, but can never get a wrong one.
"""

from __future__ import annotations

import secrets
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from langgraph.checkpoint.serde.base import CipherProtocol, SerializerProtocol
from langgraph.checkpoint.serde.encrypted import EncryptedSerializer

from . import delta

Json = dict[str, Any]
# The type and the bytes, as a serializer returns them.
Typed = tuple[str, bytes]

DELTA_BYTES_MIN = 512
# The values that were used last stay whole in memory, so that a step does not walk a chain of deltas.
RECENT_MAX = 16
RECENT_BYTES_MAX = 16 << 20


class MissingError(Exception):
    """The answer needs a record that is not in memory."""


def new_key() -> str:
    return secrets.token_urlsafe(9)


class Codec:
    """A serializer. An `EncryptedSerializer` is taken apart, because deltas must be computed before the encryption."""

    def __init__(self, serde: SerializerProtocol) -> None:
        self._serde = self._inner = serde
        self._cipher: CipherProtocol | None = None
        if isinstance(serde, EncryptedSerializer) and type(serde).dumps_typed is EncryptedSerializer.dumps_typed:
            self._inner, self._cipher = serde.serde, serde.cipher

    def pack(self, value: object) -> list[str]:
        """A small value as JSON."""
        kind, data = self._serde.dumps_typed(value)
        return [kind, b64encode(data).decode()]

    def unpack(self, packed: Sequence[str]) -> Any:
        return self._serde.loads_typed((packed[0], b64decode(packed[1])))

    def serialise(self, value: object) -> Typed:
        """The bytes of a value for `seal`."""
        kind, data = self._inner.dumps_typed(value)
        return kind, bytes(data)

    def deserialise(self, blob: Json, data: bytes) -> Any:
        return (self._inner if "cipher" in blob else self._serde).loads_typed((blob["type"], data))

    def seal(self, data: bytes) -> Json:
        """The fields of a blob with this data."""
        if self._cipher is None:
            return {"data": b64encode(data).decode()}
        name, encrypted = self._cipher.encrypt(data)
        return {"cipher": name, "data": b64encode(encrypted).decode()}

    def unseal(self, blob: Json) -> bytes:
        data = b64decode(blob["data"])
        if "cipher" not in blob:
            return data
        if self._cipher is None:
            raise ValueError("the thread is encrypted: pass its EncryptedSerializer as serde")
        return self._cipher.decrypt(blob["cipher"], data)


class Blobs:
    """The blobs of a thread by their keys."""

    def __init__(self) -> None:
        self.stored: dict[str, Json] = {}
        self.recent_bytes = 0
        self._recent: dict[str, bytes] = {}

    def __getitem__(self, key: str) -> Json:
        if key not in self.stored:
            raise MissingError(f"the value {key}")
        return self.stored[key]

    def add(self, blobs: Json) -> None:
        # A copied thread can bring a blob again, with another base. Keeping the first rules out a cycle.
        for key, blob in blobs.items():
            self.stored.setdefault(key, blob)

    def load(self, codec: Codec, key: str) -> Any:
        return codec.deserialise(self[key], self.bytes_of(codec, key))

    def bytes_of(self, codec: Codec, key: str) -> bytes:
        blob = self[key]
        if (data := self._recent.get(key)) is None:
            data = delta.rebuild(blob["size"], self._chain(codec, key)) if "base" in blob else codec.unseal(blob)
        self.remember(key, data)
        return data

    def remember(self, key: str, data: bytes) -> None:
        if len(data) < DELTA_BYTES_MIN:
            return
        self.recent_bytes += len(data) - len(self._recent.pop(key, b""))
        self._recent[key] = data
        while len(self._recent) > RECENT_MAX or (self.recent_bytes > RECENT_BYTES_MAX and len(self._recent) > 2):
            self.recent_bytes -= len(self._recent.pop(next(iter(self._recent))))

    def encode(self, codec: Codec, value: Typed, bases: Iterable[str | None]) -> Json:
        """The blob of a value: a delta of the first base with which it has much in common, or else the whole."""
        kind, data = value
        for key in dict.fromkeys(bases) if len(data) >= DELTA_BYTES_MIN else ():
            # Searching a long conversation for one new message would cost time and find nothing.
            if key is None or self[key]["size"] > 8 * len(data):
                continue
            edits, new = delta.diff(self.bytes_of(codec, key), data)
            if 2 * len(new) <= len(data) or len(data) - len(new) >= max(DELTA_BYTES_MIN, self[key]["size"] // 2):
                return {"type": kind, "size": len(data), "base": key, "edits": edits, **codec.seal(new)}
        return {"type": kind, "size": len(data), **codec.seal(data)}

    def largest(self, keys: Iterable[str]) -> str | None:
        return max(keys, key=lambda key: self[key]["size"], default=None)

    def _chain(self, codec: Codec, key: str) -> Iterator[tuple[Sequence[delta.Edit], bytes]]:
        while key not in self._recent and "base" in (blob := self[key]):
            yield blob["edits"], codec.unseal(blob)
            key = blob["base"]
        whole = self._recent[key] if key in self._recent else codec.unseal(self[key])
        yield [[delta.NEW, len(whole)]], whole
