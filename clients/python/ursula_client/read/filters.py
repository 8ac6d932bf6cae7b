"""Filters of reads, searches and lists as options, and as the parameters of a request. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from typing import Any, TypedDict
from urllib.parse import quote

from ..transport.encoding import Encoder
from ..transport.errors import malformed

Where = str | Iterable[str] | Mapping[str, Any] | None

# A pointer with an operator, or with a space at its end, is written as a JSON string.
NEEDS_QUOTES = re.compile(r"[=!<>]|\s$")


class Filter(TypedDict, total=False):
    """Selects messages. A message must match every condition and contain every text."""

    where: Where
    """A condition such as `/ms>500`, several, or a mapping from JSON pointers to the values that must be there."""
    contains: str | Iterable[str] | None
    """A text, or several."""
    ignore_case: bool
    """`contains` does not tell upper from lower case."""


def filter_query(options: Mapping[str, Any], encoder: Encoder) -> str:
    """The parameters, each after an `&`. Empty if all messages match. The server checks the conditions."""
    for name in options.keys() - Filter.__annotations__.keys():
        raise TypeError(f"there is no option {name!r}: a filter has {', '.join(Filter.__annotations__)}")
    where = options.get("where")
    conditions = [equality(*pair, encoder) for pair in where.items()] if isinstance(where, Mapping) else texts("where", where)
    parameters = [("where", condition) for condition in conditions]
    if wanted := texts("contains", options.get("contains")):
        parameters += [("contains", text) for text in wanted]
        parameters += [("ignore-case", "true")] if options.get("ignore_case") else []
    return "".join(f"&{name}={quote(value, safe='')}" for name, value in parameters)


def texts(name: str, given: object) -> list[str]:
    if given is None:
        return []
    found: list[Any] = list(given) if isinstance(given, Iterable) and not isinstance(given, (str, bytes, Mapping)) else [given]
    for text in found:
        if not isinstance(text, str):
            raise TypeError(f"{name} takes a text or several, not {type(text).__name__}")
    return found


def equality(pointer: object, value: object, encoder: Encoder) -> str:
    """A condition in which neither side can be taken for an operator. A text stays one, also if it looks like a number."""
    if not isinstance(pointer, str) or pointer[:1] not in ("", "/"):
        raise ValueError(f"a key of where is a JSON pointer such as '/type', not {pointer!r}")
    text = encoder.to_json(value)
    if text[0] in "[{":
        raise TypeError(f"where compares {pointer} with a text, a number, a bool or None, not with {type(value).__name__}")
    return f"{json.dumps(pointer, ensure_ascii=False) if NEEDS_QUOTES.search(pointer) else pointer}={text}"


def has_more(headers: Mapping[str, str]) -> bool:
    """Whether another request may find more."""
    if "stream-has-more" not in headers:
        raise malformed("it has no Stream-Has-More")
    return headers["stream-has-more"] == "true"
