"""Follows all runs on one connection, and writes each event to a file."""

import json

from app import client

with open("followed-python.jsonl", "w") as log:
    for event in client.follow("runs/", "start"):
        print(json.dumps([event.stream, event.data]), file=log, flush=True)
