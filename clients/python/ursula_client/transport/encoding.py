"""Turns the values of a program into the bytes of messages. Pure."""

from __future__ import annotations

import dataclasses
import json
import math
import re
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Set
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any, Final
from uuid import UUID

from . import media
from .errors import TooLargeError

APPEND_BYTES_MAX = 16 << 20
# What `json` makes of a key that is a number, a bool or None.
CONVERTED_KEY = re.compile(r'"(?:-?[0-9][0-9.e+-]*|true|false|null)":')

JsonDefault = Callable[[Any], Any] | None
Serializer = Callable[[Any, int], Iterable[str]]
"""Takes a value and a level of indentation."""


class Missing:
    """Stands for a value that is not there, because None is a value."""

    def __repr__(self) -> str:
        return "MISSING"

    def __bool__(self) -> bool:
        return False


MISSING: Final = Missing()


class Encoder:
    """The encoder of one client."""

    def __init__(self, hook: JsonDefault) -> None:
        self._hook = hook
        self._idle: list[Serializer] = []

    def to_json(self, value: Any) -> str:
        # A serializer tracks cycles, so it serves one call at a time, and none after an error.
        try:
            serializer = self._idle.pop()
        except IndexError:
            serializer = new_serializer(self._default)
        text = "".join(serializer(value, 0))
        self._idle.append(serializer)

        # The search is several times faster than a walk through each message.
        if CONVERTED_KEY.search(text):
            self._check_keys(value)
        return text

    def _check_keys(self, value: Any) -> None:
        """The serializer has refused cycles."""
        if isinstance(value, dict):
            for key, member in value.items():
                if not isinstance(key, str):
                    raise TypeError(f"JSON would change the key {key!r} into a text, and readers would not find it: use str(key)")
                self._check_keys(member)
        elif isinstance(value, (list, tuple)):
            for element in value:
                self._check_keys(element)
        elif value is not None and not isinstance(value, (str, int, float)):
            self._check_keys(self._default(value))

    def _default(self, value: Any) -> Any:
        if self._hook is None:
            return json_value(value)
        try:
            return self._hook(value)
        except TypeError:
            return json_value(value)

    def encode(self, content_type: str, data: Any) -> bytes:
        """The bytes of a message or a snapshot. Text streams take `str`, others also bytes."""
        if media.is_json(content_type):
            # UTF-8 has no lone surrogates, which JavaScript leaves when it cuts a text. The replacement is their escape in JSON.
            return self.to_json(data).encode(errors="backslashreplace")
        if isinstance(data, str) and media.is_text(content_type):
            return data.encode(media.charset(content_type))
        if isinstance(data, (bytes, bytearray, memoryview)):
            return bytes(data)
        raise TypeError(f"a stream of the type {content_type} does not take {type(data).__name__}")

    def encode_attributes(self, attributes: Mapping[str, Any]) -> str:
        """Attributes or a patch of them, in ASCII, so that a header can have them."""
        if not isinstance(attributes, Mapping):
            raise TypeError(f"attributes are a mapping, not {type(attributes).__name__}")
        return json.dumps(json.loads(self.to_json(attributes)), separators=(",", ":"))

    def encode_all(self, content_type: str, messages: Iterable[Any]) -> list[bytes]:
        """The messages of one append."""
        if isinstance(messages, (str, bytes, bytearray, memoryview, Mapping)):
            raise TypeError(f"messages are a list, not one {type(messages).__name__}")
        parts = [self.encode(content_type, data) for data in messages]
        if len(parts) > 1 and not (media.is_json(content_type) or media.is_text(content_type)):
            raise TypeError(f"one append to a stream of the type {content_type} is one message: several need JSON or text")
        return parts


def new_serializer(default: Callable[[Any], Any]) -> Serializer:
    """`JSONEncoder` builds the serializer of CPython anew for each value, which takes as long as encoding a token."""
    try:
        make = vars(json.encoder)["c_make_encoder"]
        serializer: Serializer = make(
            markers={},
            default=default,
            encoder=json.encoder.encode_basestring,
            indent=None,
            key_separator=":",
            item_separator=",",
            sort_keys=False,
            skipkeys=False,
            allow_nan=False,
        )
    except (KeyError, TypeError):
        # It is not a public interface.
        public = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=default)
        return lambda value, _: [public.encode(value)]
    return serializer


def within_limit(messages: bytes, is_json: bool) -> bytes:
    """Refuses messages that no append can hold. JSON also needs the brackets of an array."""
    size = len(messages) + 2 * is_json
    if size > APPEND_BYTES_MAX:
        raise TooLargeError(f"an append has up to 16 MiB, not {size} bytes", code="body_too_large")
    return messages


def body_of(is_json: bool, parts: list[bytes]) -> bytes:
    """The body of an append. JSON messages are always wrapped in an array, so the server does not split a message that is an array."""
    return b"[%b]" % b",".join(parts) if is_json and parts else b"".join(parts)


def json_value(value: Any) -> Any:
    """What stands for a value that JSON does not have."""
    kind = type(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, timedelta):
        length = abs(value)
        seconds = f"{length.days * 86400 + length.seconds}.{length.microseconds:06}".rstrip("0").rstrip(".")
        return f"{'-' if value < timedelta() else ''}PT{seconds}S"
    if isinstance(value, (Decimal, UUID, PurePath)):
        # Readers would round a decimal that is written as a number.
        return str(value)
    # Models of Pydantic 2 and 1. They are validated by the aliases of their fields, so they are written with those.
    if hasattr(kind, "model_dump"):
        dumped = value.model_dump(mode="json", by_alias=True)
        # Pydantic turns some floats that are not finite into None.
        if has_leaf(dumped, lambda leaf: leaf is None) and has_leaf(value.model_dump(), is_not_finite):
            raise ValueError(f"a {kind.__name__} has NaN or an infinity, which JSON does not have")
        return dumped
    if hasattr(kind, "__fields__") and hasattr(kind, "dict"):
        return value.dict(by_alias=True)
    if dataclasses.is_dataclass(kind):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(kind)}
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, (Set, deque)):
        return list(value)
    raise TypeError(f"JSON has no {kind.__name__}: convert the value, or give the client a function as json_default")


def has_leaf(value: Any, matches: Callable[[object], bool]) -> bool:
    if isinstance(value, dict):
        return any(has_leaf(member, matches) for member in value.values())
    if isinstance(value, (list, tuple, set, frozenset, deque)):
        return any(has_leaf(element, matches) for element in value)
    return matches(value)


def is_not_finite(value: object) -> bool:
    return isinstance(value, float) and not math.isfinite(value)


def exact_json(state: Any) -> bytes:
    """A state as JSON, from which the same state is read again."""
    body = json.dumps(state, ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=lambda _: None, skipkeys=True)
    # `dumps` has refused cycles.
    require_json(state, "state")
    return body.encode()


def require_json(value: Any, path: str) -> None:
    advice = "a checkpoint needs dict with str keys, list, str, int, float, bool and None"
    if type(value) is dict:
        for key, member in value.items():
            if type(key) is not str:
                raise TypeError(f"JSON would change the key {key!r} of {path}: {advice}")
            require_json(member, f"{path}[{key!r}]")
    elif type(value) is list:
        for index, element in enumerate(value):
            require_json(element, f"{path}[{index}]")
    elif value is not None and type(value) not in (str, int, float, bool):
        raise TypeError(f"JSON would change {path}, which is a {type(value).__name__}: {advice}")
