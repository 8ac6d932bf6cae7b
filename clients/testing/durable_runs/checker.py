"""Judges a finished run by its events, the answers to its buttons, and the log of effects. Sends nothing."""

import json
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from pathlib import Path

from ursula_client import Event
from workers.waiting import same

from .project import Settings

MILESTONES = ["question", "draft", "asked", "approved", "woke", "send"]
# A worker that was frozen between its last check and an effect has that effect within this time after waking.
WAKING_SECONDS = 1


@dataclass
class Effect:
    """A call of the model or of the mail server. Its id becomes the first word of the step's result."""

    id: str
    run: str
    step: str
    argument: str
    language: str
    pid: int
    time: float


@dataclass
class Freeze:
    pid: int
    start: float
    end: float


@dataclass
class Sample:
    """A status that was read while the tail of the stream was between two offsets."""

    earliest: str
    status: str
    latest: str


@dataclass
class Run:
    name: str
    plan: str
    events: list[Event] = field(default_factory=list)
    samples: list[Sample] = field(default_factory=list)
    accepted: set[str] = field(default_factory=set)
    """The buttons that the server has accepted."""

    @property
    def status(self) -> str:
        return self.samples[-1].status

    def find(self, milestone: str) -> Event | None:
        return next((event for event in self.events if milestone_of(event) == milestone), None)


def milestone_of(event: Event) -> str | None:
    if event.data["type"] in ("STEP_STARTED", "STEP_FAILED", "TEXT_MESSAGE_CHUNK"):
        return None
    return event.data.get("stepName", event.data["type"])


def check_all(runs: list[Run], folder: Path, freezes: list[Freeze], settings: Settings) -> Counter[str]:
    """Returns counts of what has happened."""
    effects = defaultdict(list)
    counts: Counter[str] = Counter()
    for line in (folder / "effects.jsonl").read_text().splitlines():
        effect = Effect(**json.loads(line))
        effects[effect.run].append(effect)
        counts[f"effects in {effect.language}"] += 1
    for run in runs:
        try:
            check_ending(run)
            check_statuses(run)
            check_times(run, settings)
            check_tokens(run)
            check_mails(run, effects[run.name], settings)
            for step in ("draft", "send"):
                counts.update(check_step(run, step, effects[run.name], freezes))
        except AssertionError as error:
            history = [f"{event.time} {event.data}" for event in run.events]
            raise AssertionError("\n".join([f"{run.name}: {error}", *history, *map(str, effects[run.name])])) from error
        counts[f"{run.plan}: {run.status}"] += 1
    return counts


def check_ending(run: Run) -> None:
    *milestones, last = filter(None, map(milestone_of, run.events))
    same("the last event", last, "RUN_FINISHED")
    same("the milestones", milestones, MILESTONES[: len(milestones)])
    same("whether it is approved", "approved" in milestones, "approve" in run.accepted)
    if "approve" not in run.accepted:
        ending = ("asked", "expired")
    elif run.plan == "broken":
        ending = ("woke", "failed")
    else:
        ending = ("send", "done")
    if run.status == "stopped":
        assert "stop" in run.accepted, "it has stopped by itself"
    else:
        # An accepted stop loses only against an ending that was due before it.
        same("the ending", (milestones[-1], run.status), ending)


def check_statuses(run: Run) -> None:
    status = "running"
    statuses = {}
    for event in run.events:
        status = event.data.get("status", status)
        statuses[event.next] = status
    for sample in run.samples:
        possible = {status for tail, status in statuses.items() if sample.earliest <= tail <= sample.latest}
        assert sample.status in possible, f"{sample} contradicts the events, which allow {possible}"


def check_times(run: Run, settings: Settings) -> None:
    if run.find("woke"):
        assert seconds_between(run, "approved", "woke") >= settings.sleep_seconds, "the sleep was short"
    if run.status == "expired":
        assert seconds_between(run, "asked", "RUN_FINISHED") >= settings.approval_seconds, "the time limit was short"


def seconds_between(run: Run, first: str, second: str) -> float:
    start = run.find(first)
    end = run.find(second)
    assert start and start.time and end and end.time
    return (end.time - start.time).total_seconds()


def check_tokens(run: Run) -> None:
    """Attempts do not mix, and the newest message is the recorded draft."""
    texts: dict[str, str] = {}
    for event in run.events:
        if message := event.data.get("messageId"):
            texts[message] = texts.get(message, "") + event.data["delta"]
            same("the message of a token", message, list(texts)[-1])
    if draft := run.find("draft"):
        same("the draft", draft.data["result"], list(texts.values())[-1])


def check_mails(run: Run, effects: list[Effect], settings: Settings) -> None:
    mails = [effect for effect in effects if effect.step == "send"]
    draft = run.find("draft")
    for mail in mails:
        assert draft and run.find("woke"), "a mail was sent without approval and sleep"
        same("the text of a mail", mail.argument, draft.data["result"])
    if run.plan == "flaky" and run.status == "done":
        assert len(mails) > 1, "the mail was not retried"
    if run.status == "failed":
        # A crash can use up an attempt without a mail, and a lease that is returned late can add a mail.
        assert 1 < len(mails) < 2 * settings.attempts, f"it has failed after {len(mails)} mails"


def check_step(run: Run, step: str, effects: list[Effect], freezes: list[Freeze]) -> dict[str, int]:
    """The recorded call is the last one in the log of effects. That needs no clock of a server."""
    record = run.find(step)
    if not record:
        return {}
    calls = [effect for effect in effects if effect.step == step]
    index = [call.id for call in calls].index(record.data["result"].split()[0])
    late_calls = calls[index + 1 :]
    for call in late_calls:
        earlier = [freeze for freeze in freezes if freeze.pid == call.pid and freeze.start < calls[index].time]
        was_frozen = any(freeze.start - WAKING_SECONDS < call.time < freeze.end + WAKING_SECONDS for freeze in earlier)
        assert was_frozen, f"the recorded step {step} has run again"
    later = [event.data for event in run.events if event.offset >= record.next]
    planned_failures = int(run.plan == "flaky" and step == "send")
    return {
        "recorded steps": 1,
        "steps that began again after their record": sum(data["type"] == "STEP_STARTED" and data["stepName"] == step for data in later),
        "interrupted calls": index - planned_failures,
        "late calls of frozen workers": len(late_calls),
    }
