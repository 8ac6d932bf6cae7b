"""Replaces app.py of the chat. A question is `PLAN-ID`, and its plan says how the model and the mail server behave."""

import time
from pathlib import Path

from harness import APPROVAL_SECONDS, ATTEMPTS, LEASE_SECONDS, client, log_effect  # noqa: F401


def model(history, question):
    plan = question.partition("-")[0]
    effect = log_effect(question, "answer", history[-1]["question"] if history else "")
    yield f"Dear {effect}" if plan == "mail" else effect

    failed = Path(f"runs/{question}.failed")
    if plan == "broken" or (plan == "flaky" and not failed.exists()):
        failed.touch()
        raise ConnectionError("planned failure")

    count = 0
    while count < 3 or plan == "endless":
        time.sleep(0.1)
        yield f" {count}"
        count += 1


def send_mail(text, draft):
    effect = log_effect(draft, "send", text)
    time.sleep(0.3)
    return effect
