import os
from collections.abc import Iterator

from ursula_client import Ursula

client = Ursula(os.environ.get("URSULA_URL") or "http://127.0.0.1:4437")
APPROVAL_SECONDS = 86_400
SLEEP_SECONDS = 2
LEASE_SECONDS = 30
ATTEMPTS = 20
tried: set[str] = set()


def model(prompt: str) -> Iterator[str]:
    yield from ("Dear", " Ada")


def send_mail(text: str, idempotency_key: str) -> str:
    if idempotency_key not in tried:
        tried.add(idempotency_key)
        raise ConnectionError("the mail server is away")
    return "sent"
