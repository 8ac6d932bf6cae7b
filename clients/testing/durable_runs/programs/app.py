"""Replaces the guide's app.py: short times, and a model and a mail server that log each call to a file."""

import time
from pathlib import Path

from harness import APPROVAL_SECONDS, ATTEMPTS, LEASE_SECONDS, SLEEP_SECONDS, client, log_effect  # noqa: F401


def model(run):
    yield log_effect(run, "draft", run)
    count = 0
    while count < 3 or Path(f"{run}.endless").exists():
        time.sleep(0.1)
        yield f" {count}"
        count += 1


def send_mail(text, run):
    effect = log_effect(run, "send", text)
    if Path(f"{run}.broken").exists():
        raise ConnectionError("planned failure")
    if Path(f"{run}.flaky").exists():
        Path(f"{run}.flaky").unlink()
        raise ConnectionError("planned failure")
    time.sleep(0.3)
    return effect
