"""Rewords errors of the server, which advises requests and headers, for programs that have methods and options. Pure.

Only messages depend on the wording of the server. One that is not recognised stays as it is.
"""

from __future__ import annotations

import json
import re

# Where the server names the type of a stream, in the errors for a request with another one.
TYPE_IN_MESSAGE = re.compile(r"(?:has the type(?: of its source,)?|Content-Type is) (.+?)(?:: send this|: omit| there and) ")
# The headers whose option has the same name.
SETTING = re.compile(r"\b(?:Bucket|Stream)-(Max-Streams|Max-Bytes|TTL|Expires-At)\b")
POSITION = 'the position must be an event or an offset of the stream, a time, "start" or "now"'
PHRASES = {
    r"the (query parameter (offset|before|until)|header stream-fork-offset) must be .*an offset.*": POSITION,
    r"the query parameter after must be start, or the id of": 'start must be "start", "now", a time, or the token of',
    r"the header if-match must be an offset.*": 'if_match must be an event or an offset of the stream, or "start"',
    r"the header if-match must be one ETag of (.*), with its quotes": r"if_match must be the etag of \1",
    r"send its ETag as If-Match": "pass its etag as if_match",
    r"the ETag in If-Match": "the etag in if_match",
    r"(bucket does not exist: create it with) PUT /<bucket>": r"\1 create_bucket()",
    r"(subscription does not exist: create it with) PUT": r"\1 its method create()",
    r": (create it with PUT|check Stream-Forked-From)$": "",
    r"with forks=true": "with forks=True",
}


def in_own_words(code: str, message: str) -> str:
    if code == "state_incomplete":
        return f"{message}; folded(partial=True) returns that state"

    for phrase, replacement in PHRASES.items():
        message = re.sub(phrase, replacement, message)

    message = SETTING.sub(lambda header: header[1].lower().replace("-", "_"), message)
    return with_type_option(code, message)


def with_type_option(code: str, message: str) -> str:
    found = TYPE_IN_MESSAGE.search(message)
    if not found:
        return message

    advice = f"pass content_type={json.dumps(found[1])} to stream()"
    if code == "stream_exists":
        return f"{message}; {advice}"
    if code in ("content_type_mismatch", "fork_content_type_mismatch"):
        return f"the stream has the type {found[1]}: {advice}"
    return message
