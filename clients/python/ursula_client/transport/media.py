"""Content types, and the content of bodies. Pure."""

from __future__ import annotations

import codecs
import json
import re
from functools import lru_cache
from typing import Any

JSON = "application/json"
JSON_HEADERS = {"content-type": JSON}


def is_json(content_type: str) -> bool:
    return media_type(content_type) == JSON


def is_text(content_type: str) -> bool:
    return media_type(content_type).startswith("text/")


@lru_cache(maxsize=64)
def media_type(content_type: str) -> str:
    return content_type.partition(";")[0].strip().lower()


def charset(content_type: str) -> str:
    """The encoding of text, as Python calls it."""
    named = re.search(r"charset\s*=\s*\"?([^\s\";]+)", content_type, re.IGNORECASE)
    try:
        return codecs.lookup(named[1]).name if named else "utf-8"
    except LookupError:
        return "utf-8"


def decode(content_type: str, body: bytes) -> Any:
    """The content of a body: a JSON value, text or bytes."""
    if is_json(content_type):
        return json.loads(body)
    if is_text(content_type):
        return body.decode(charset(content_type), "replace")
    return body
