import itertools
import os
import time
from collections.abc import Iterable, Iterator

from ursula_client import Ursula

client = Ursula(os.environ.get("URSULA_URL") or "http://127.0.0.1:4437")
APPROVAL_SECONDS = 86_400
LEASE_SECONDS = 10
ATTEMPTS = 10

ANSWERS: dict[str, Iterable[str]] = {
    "Write to Ada": ["Dear", " Ada"],
    "Who is she?": ["A", " programmer"],
    "Sing": itertools.repeat(" la"),
}


def model(history: list[dict[str, str]], question: str) -> Iterator[str]:
    for token in ANSWERS.get(question, ["I", " know", " only", " three", " answers"]):
        time.sleep(0.05)
        yield token


def send_mail(text: str, idempotency_key: str) -> str:
    return "sent"
