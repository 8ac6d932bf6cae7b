"""Sends reports once: together with `renew`, or for an older gateway each with `ack` and `release`."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ..errors import log, parsing
from ..retries import Answer, Failure
from ..session import Session
from .lease import Link, Report
from .reasons import ReasonSupport

JSON_HEADERS = {"content-type": "application/json"}
# The errors of `ack` and `release` that concern the lease, not the request.
REFUSALS = ("FENCED", "TOKEN_EXPIRED", "TOKEN_INVALID", "INVALID_OFFSET", "SUBSCRIPTION_NOT_FOUND")
# The statuses for an unknown field, and for a body that is too large.
REFUSED_BODY = (400, 413)


@dataclass(slots=True)
class Result:
    """The answer to one report."""

    refusal: str | None = None
    token: str | None = None
    may_have_work: bool = True


def is_unknown_route(failure: Failure) -> bool:
    return failure.status in (404, 405) and failure.code != "SUBSCRIPTION_NOT_FOUND"


async def send(session: Session, path: str, reports: list[Report], reasons: ReasonSupport) -> list[Result | Failure]:
    """Returns the outcome of each report. During an upgrade, each request may reach a gateway of either version."""
    if not all(report.lease.is_of_older_gateway for report in reports):
        answer = await renew(session, path, reports, reasons)
        if isinstance(answer, Answer):
            return results_of(answer, len(reports))
        if answer.code == "SUBSCRIPTION_NOT_FOUND":
            return [Result(answer.code)] * len(reports)
        if not is_unknown_route(answer):
            return [answer] * len(reports)
    return await asyncio.gather(*(send_alone(session, path, report) for report in reports))


async def renew(session: Session, path: str, reports: list[Report], reasons: ReasonSupport) -> Answer | Failure:
    """A reason never costs a report: a refused request is repeated at once without reasons."""

    async def post(with_reasons: bool) -> Answer | Failure:
        body = json.dumps({"leases": [renewal_of(report, with_reasons) for report in reports]})
        return await session.exchange("POST", f"{path}/renew", JSON_HEADERS, body.encode())

    has_reasons = any(link.reason for report in reports if report.is_end for link in report.lease.failed)
    if has_reasons and reasons.is_likely:
        answer = await post(with_reasons=True)
        if isinstance(answer, Answer) or answer.status not in REFUSED_BODY:
            return answer
        reasons.note_refused()

    return await post(with_reasons=False)


def renewal_of(report: Report, with_reasons: bool) -> dict[str, Any]:
    lease = report.lease
    renewal: dict[str, Any] = {"token": lease.token, "wake_id": lease.wake_id, "generation": lease.generation}
    if report.acks:
        renewal["acks"] = acks_of(report)
    if report.is_end:
        renewal["done"] = True
        renewal["stopped"] = lease.is_stopped
        renewal["failed"] = [failure_of(link, with_reasons) for link in lease.failed]
    return renewal


def acks_of(report: Report) -> list[dict[str, str]]:
    return [{"stream": link.stream, "offset": offset} for link, offset in report.acks.items()]


def failure_of(link: Link, with_reason: bool) -> dict[str, Any]:
    failure: dict[str, Any] = {"stream": link.stream}
    if link.retry_after is not None:
        failure["retry_after_ms"] = round(link.retry_after * 1000)
    if link.reason and with_reason:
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


async def send_alone(session: Session, path: str, report: Report) -> Result | Failure:
    lease = report.lease
    headers = {**JSON_HEADERS, "authorization": f"Bearer {lease.token}"}

    async def post(action: str, fields: Mapping[str, Any]) -> Result | Failure:
        body = json.dumps({"wake_id": lease.wake_id, "generation": lease.generation, **fields})
        answer = await session.exchange("POST", f"{path}/{action}", headers, body.encode())
        if isinstance(answer, Failure):
            return Result(answer.code) if answer.code in REFUSALS else answer
        if action == "release":
            return Result()
        with parsing("acknowledgement"):
            return Result(may_have_work=answer.json()["next_wake"])

    leaves_work = report.is_end and (lease.is_stopped or lease.failed)
    if not leaves_work:
        return await post("ack", {"acks": acks_of(report), "done": report.is_end})
    if report.acks:
        outcome = await post("ack", {"acks": acks_of(report), "done": False})
        if isinstance(outcome, Failure) or outcome.refusal:
            return outcome
    for link in lease.failed:
        if link.retry_after is not None:
            log.error("the pause of Retry for %s has no effect at a gateway of an earlier version: upgrade it", link.stream)
    return await post("release", {"stopped": not lease.failed})
