"""Sends the reports of leases once, in one request."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any

from ..transport.errors import parsing
from ..transport.media import JSON_HEADERS
from ..transport.retries import Answer, Failure
from ..transport.session import Session
from .lease import Link, Report


@dataclass(slots=True)
class Result:
    """The answer to one report."""

    refusal: str | None = None
    token: str | None = None
    may_have_work: bool = True


async def send(session: Session, path: str, reports: list[Report]) -> list[Result | Failure]:
    """Returns the outcome of each report."""
    body = json.dumps({"leases": [renewal_of(report) for report in reports]})
    answer = await session.exchange("POST", f"{path}/renew", JSON_HEADERS, body.encode())

    if isinstance(answer, Answer):
        return results_of(answer, len(reports))
    if answer.code == "SUBSCRIPTION_NOT_FOUND":
        return [Result(answer.code)] * len(reports)
    return [answer] * len(reports)


def renewal_of(report: Report) -> dict[str, Any]:
    lease = report.lease
    renewal: dict[str, Any] = {"token": lease.token, "wake_id": lease.wake_id, "generation": lease.generation}
    if report.acks:
        renewal["acks"] = [{"stream": link.stream, "offset": offset} for link, offset in report.acks.items()]
    if report.is_end:
        renewal["done"] = True
        renewal["stopped"] = lease.is_stopped
        renewal["failed"] = [failure_of(link) for link in lease.failed]
    return renewal


def failure_of(link: Link) -> dict[str, Any]:
    failure: dict[str, Any] = {"stream": link.stream}
    if link.retry_after is not None:
        failure["retry_after_ms"] = round(link.retry_after * 1000)
    if link.reason:
        failure["reason"] = link.reason
    return failure


def results_of(answer: Answer, count: int) -> list[Result | Failure]:
    results: list[Result | Failure] = []
    content = answer.json()
    with parsing("renewal"):
        for lease in content["leases"]:
            if "error" in lease:
                results.append(Result(lease["error"]["code"]))
            else:
                results.append(Result(None, lease.get("token"), content["next_wake"]))
        if len(results) != count:
            raise ValueError(f"{len(results)} results for {count} leases")
    return results
