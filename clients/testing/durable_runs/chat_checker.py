"""Judges a finished chat by its events and the log of effects. Sends nothing."""

import json
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from workers.waiting import same

from .checker import Effect

Data = dict[str, Any]

INPUTS = ("question", "approved")
OUTPUTS = ("STEP_STARTED", "TEXT_MESSAGE_CHUNK", "STEP_FAILED", "STEP_FINISHED", "RUN_FINISHED")


@dataclass
class Chat:
    name: str
    events: list[Data] = field(default_factory=list)

    def count(self, *types: str) -> int:
        return sum(data["type"] in types for data in self.events)

    def find(self, **fields: str) -> Data | None:
        return next((data for data in reversed(self.events) if fields.items() <= data.items()), None)


@dataclass
class Turn:
    input: Data
    output: list[Data] = field(default_factory=list)
    starts_before_stop: int | None = None
    """How many steps had begun when its stop was stored. None without a stop before its end."""

    @property
    def status(self) -> str:
        return self.output[-1]["status"]

    @property
    def plan(self) -> str:
        return self.input.get("content", "send").partition("-")[0]

    @property
    def result(self) -> Any:
        return next((data["result"] for data in self.output if "result" in data), None)

    def count(self, type: str) -> int:
        return sum(data["type"] == type for data in self.output)


def check_all(chats: list[Chat], folder: Path, has_freezes: bool) -> Counter[str]:
    """Returns counts of what has happened."""
    effects = defaultdict(list)
    counts: Counter[str] = Counter()
    for line in (folder / "effects.jsonl").read_text().splitlines():
        effect = Effect(**json.loads(line))
        effects[effect.run].append(effect)
        counts[f"effects in {effect.language}"] += 1

    for chat in chats:
        try:
            counts.update(check_chat(chat, effects, has_freezes))
        except AssertionError as error:
            path = folder / "failed-chat.jsonl"
            path.write_text("\n".join(map(json.dumps, chat.events)))
            raise AssertionError(f"{chat.name}, whose events are in {path}: {error}") from error

    unlucky = counts["turns that faults have failed"]
    assert unlucky <= counts["turns"] // 100, f"{unlucky} healthy turns have used up their attempts"
    return counts


def check_chat(chat: Chat, effects: dict[str, list[Effect]], has_freezes: bool) -> Counter[str]:
    counts: Counter[str] = Counter()
    answers: list[Data] = []
    for turn in turns_of(chat):
        calls = effects[turn.input.get("content") or turn.input["draft"]]
        check_ending(turn)
        check_stop(turn, calls)
        check_record(turn, calls, has_freezes)
        counts.update(features_of(turn, calls, answers))

        if turn.plan == "send":
            check_mails(turn, calls, answers)
        elif turn.result:
            check_answer(turn, calls, answers)
            answers.append(turn.result)
    return counts


def turns_of(chat: Chat) -> list[Turn]:
    """Each output must belong to the earliest turn without an end. So turns are in order, and nothing follows an end."""
    ended: list[Turn] = []
    pending: list[Turn] = []
    owners: dict[str, Turn] = {}
    for data in chat.events:
        if data["type"] in INPUTS:
            pending.append(Turn(data))
        elif data["type"] == "stop":
            for turn in pending:
                if turn.starts_before_stop is None:
                    turn.starts_before_stop = turn.count("STEP_STARTED")
        elif data["type"] in OUTPUTS:
            assert pending, f"{data} follows the end of all turns"
            turn = pending[0]
            is_own = data["turn"] == turn.input["turn"] if "turn" in data else owners.setdefault(data["event"], turn) is turn
            assert is_own, f"{data} lies in the turn {turn.input}"

            turn.output.append(data)
            if data["type"] == "RUN_FINISHED":
                ended.append(pending.pop(0))

    same("turns without an end", pending, [])
    return ended


def check_ending(turn: Turn) -> None:
    if turn.status == "stopped":
        assert turn.starts_before_stop is not None, f"{turn.input} has stopped by itself"
        return

    # A crash or a lost lease is an attempt, so faults can use up those of any turn.
    if turn.status == "failed":
        assert turn.count("STEP_STARTED") > 1, f"{turn.input} has failed without a retry"
        return

    expected = {"mail": "waiting", "broken": "failed", "endless": "stopped"}.get(turn.plan, "done")
    same(f"the end of {turn.input}", turn.status, expected)
    assert turn.result, f"{turn.input} has no result"


def check_stop(turn: Turn, calls: list[Effect]) -> None:
    """Each call needs a start that was stored before the stop, and so before any handler could see the stop."""
    starts = turn.count("STEP_STARTED") if turn.starts_before_stop is None else turn.starts_before_stop
    assert len(calls) <= starts, f"{turn.input} has {len(calls)} calls after {starts} starts"


def check_record(turn: Turn, calls: list[Effect], has_freezes: bool) -> None:
    assert turn.count("STEP_FINISHED") <= 1, f"{turn.input} has several records"

    # A frozen worker can make its call on waking.
    if turn.result and not has_freezes:
        assert calls[-1].id in json.dumps(turn.result), f"the recorded step of {turn.input} has run again"


def check_answer(turn: Turn, calls: list[Effect], answers: list[Data]) -> None:
    tokens = [data for data in turn.output if data["type"] == "TEXT_MESSAGE_CHUNK"]
    newest = [data["delta"] for data in tokens if data["messageId"] == tokens[-1]["messageId"]]
    same("the answer", turn.result["text"], "".join(newest))

    [call] = [call for call in calls if call.id in turn.result["text"]]
    same("the last question of the history", call.argument, answers[-1]["question"] if answers else "")


def check_mails(turn: Turn, calls: list[Effect], answers: list[Data]) -> None:
    [draft] = [answer for answer in answers if answer["turn"] == turn.input["draft"]]
    for call in calls:
        same("the text of a mail", call.argument, draft["text"])


def features_of(turn: Turn, calls: list[Effect], answers: list[Data]) -> dict[str, int]:
    is_stopped = turn.status == "stopped"
    is_mail = turn.plan == "send" and turn.status == "done"
    return {
        "turns": 1,
        f"turns: {turn.status}": 1,
        "turns that faults have failed": int(turn.status == "failed" and turn.plan != "broken"),
        "stopped during a step": int(is_stopped and bool(calls)),
        "stopped before a step": int(is_stopped and not calls),
        "mails after a further question": int(is_mail and answers[-1]["turn"] != turn.input["draft"]),
        "steps that a fault has repeated": int(turn.plan not in ("flaky", "broken") and len(calls) > 1),
    }
