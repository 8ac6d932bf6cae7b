"""A worker of the real library, for the tests and pictures of workflows: `worker.py URL`.

The first event of an order says how often its step `charge` fails, and how long the order sleeps before it.
"""

import sys

from ursula_client import Ursula

client = Ursula(sys.argv[1])


def handle(event):
    [placed] = client.stream(event.stream).last(1, where={"/type": "placed"})

    if event.data["type"] == "placed":
        event.step("reserve", lambda: {"warehouse": "Linz"})
        event.set_timer("sleep", after=placed.data["sleep"], data={"type": "woke"})
    else:
        event.step("charge", lambda: charge(event, placed.data["failures"]))
        event.set_timer("end", after=0, data={"type": "RUN_FINISHED", "status": "done"}, attributes={"status": "done"}, close=True)


def charge(event, failures):
    if event.attempt <= failures:
        raise ConnectionError(f"the bank refused call {event.attempt}")
    return "paid"


orders = client.subscription("orders")
orders.create(pattern="orders/*", leases="stream", start="start")
print(f"working for {sys.argv[1]}", flush=True)
orders.work(handle, where=lambda event: event.data["type"] in ("placed", "woke"), retry=True)
