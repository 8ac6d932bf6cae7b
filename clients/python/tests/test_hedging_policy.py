"""The hedge delay, the budget and the pauses of retries, with a simulated clock."""

import heapq
import random
import unittest
from unittest import mock

from ursula_client.transport import live, retries
from ursula_client.transport.hedging import watchdog
from ursula_client.transport.hedging.heartbeats import silence_limit
from ursula_client.transport.hedging.policy import Policy, allowance

from .test_model import seeds

REQUESTS = 400


def overload(policy: Policy, chance: random.Random) -> tuple[int, float]:
    """Sends requests to a server that answers in order, with stalls. Returns the number of copies, and the end."""
    steps: list[tuple[float, float, float]] = []
    sent_at = answered_at = now = 0.0
    rate = chance.choice([1, 20, 1000])
    for _ in range(REQUESTS):
        sent_at += chance.expovariate(rate)
        latency = chance.uniform(0.5, 8) if chance.random() < 0.05 else chance.choice([0.005, 0.3])
        answered_at = max(answered_at, sent_at + latency)
        steps.append((sent_at, sent_at, answered_at))
    copies = 0
    while steps:
        now, sent_at, answered_at = heapq.heappop(steps)
        if now == answered_at:
            policy.note_latency(now - sent_at, now)
            continue
        if now == sent_at:
            policy.note_request()
        elif now - sent_at >= policy.delay(now) and policy.spend(sent_at, now) is not None:
            copies += 1
        heapq.heappush(steps, (min(now + 0.75, answered_at), sent_at, answered_at))
    return copies, now


class Alarms(watchdog.Watchdog):
    count = 0

    def _limit(self, hedge_delay: float) -> float:
        return 1.0

    def _alarm(self) -> None:
        self.count += 1


class Policies(unittest.TestCase):
    def test_an_overload_gets_few_copies_and_a_later_death_moves_all_connections(self) -> None:
        for seed in seeds(30):
            with self.subTest(URSULA_SEED=seed):
                policy = Policy()
                copies, now = overload(policy, random.Random(seed))
                self.assertLessEqual(copies, REQUESTS // 10)
                for _ in range(100):
                    now += 0.1
                    policy.note_request()
                    policy.note_latency(0.005, now)
                self.assertEqual(policy.delay(now), 0.75)
                self.assertEqual(policy.spend(now, now + 0.75), 1)
                policy.note_overtaken(0.01, 0.75, 1, now + 0.76)
                self.assertIsNone(policy.spend(now, now + 0.8))
                self.assertEqual({policy.spend(now, now + 0.9) for _ in range(2000)}, {0})
                policy.note_latency(1, now + 2)
                self.assertEqual(policy.delay_of(now, now + 2), 0.75)

    def test_without_evidence_an_empty_bucket_lends_ever_more_rarely(self) -> None:
        policy = Policy()
        policy.note_overtaken(0.5, 0.75, 0, 0.5)
        granted = [now for now in range(1, 30) for _ in range(10) if policy.spend(0, now) is not None]
        self.assertEqual(granted, [1, 1, 1, 2, 4, 8, 16])

    def test_the_delay_rises_at_once_and_fades_without_samples(self) -> None:
        policy = Policy()
        self.assertEqual(policy.delay(0), 2)
        policy.note_latency(0.3, 1)
        self.assertEqual(policy.delay(1), 1.2)
        policy.note_latency(3, 4)
        self.assertGreater(policy.delay(7), 3)
        self.assertEqual(policy.delay(30), 0.75)

    def test_requests_that_are_unsafe_or_slow_get_no_copy(self) -> None:
        for request in (
            "POST /b/s",
            "POST /b/__ds/subscriptions/renew/claim",
            "POST /b/__ds/subscriptions/s/wait",
            "DELETE /b/s",
            "PUT /b/s/snapshot/1",
            "GET /b?prefix=&contains=x",
        ):
            method, target = request.split()
            self.assertIsNone(allowance(method, target, {"content-type": "text/plain"}, b""), request)
        self.assertEqual(allowance("POST", "/b/__ds/append?wait=1000", {}, bytes(512 << 10)), 3)
        self.assertEqual(allowance("POST", "/b/__ds/subscriptions/s/renew", {}, b""), 0)
        self.assertEqual(allowance("POST", "/b?live=sse&where=%2Fa%3D1", live.FORM_HEADERS, b"stream=a"), 0)

    def test_further_alarms_double_the_silence_limit(self) -> None:
        self.assertEqual([silence_limit(500, alarms) for alarms in (0, 1, 2, 3, 5000)], [1.5, 1.5, 3, 6, 45])
        self.assertEqual([silence_limit(15_000, 0), silence_limit(60_000, 3)], [20, 65])

    def test_late_timers_postpone_an_alarm_but_not_for_ever(self) -> None:
        for lateness, expected in ((0.0, 2), (5.0, 4)):
            clock = mock.Mock(return_value=0.0)
            with mock.patch.object(watchdog, "monotonic", clock), mock.patch("asyncio.get_running_loop") as loop:
                alarms = Alarms(Policy())
                alarms.watch()
                for _ in range(expected):
                    self.assertEqual(alarms.count, 0)
                    seconds, callback, *arguments = loop().call_later.call_args.args
                    clock.return_value += seconds + lateness
                    callback(*arguments)
                self.assertEqual(alarms.count, 1)

    def test_only_a_broken_path_is_retried_quickly(self) -> None:
        overloaded = b'{"error":{"code":"overloaded","message":"m","retry":"later"}}'
        unavailable = retries.refused(503, {"retry-after": "1"}, overloaded.replace(b"overloaded", b"unavailable"))
        for failure, is_live, expected in (
            (retries.refused(502, {}, b""), False, [50] * 12 + [75, 150]),
            (retries.lost("reset"), False, [50, 50, 50, 75, 150]),
            (unavailable, True, [50, 1000]),
            (unavailable, False, [1000]),
            (retries.refused(503, {}, overloaded), True, [75, 150]),
            (retries.refused(429, {}, b""), True, [75, 150]),
        ):
            backoff = retries.Backoff()
            self.assertEqual([backoff.next_ms(failure, 0.5, is_live) for _ in expected], expected)
        backoff = retries.Backoff()
        pauses = [backoff.next_ms(unavailable, 0.5, is_live=True, others_succeed=True) for _ in range(13)]
        self.assertEqual(pauses, [50] * 12 + [1000])
