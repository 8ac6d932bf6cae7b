"""Times `ursula stream diff` of two long runs against reading them. Fails unless it finds their one difference."""

import argparse
import itertools
import json
import random
import statistics
import subprocess
import time
from pathlib import Path

from common import JSON, URSULA, Client, conclude, launch

BATCH_EVENTS = 10_000
WORDS = ["the", "agent", "reads", "an", "order", "and", "asks", "the", "bank", "whether", "it", "has", "paid"]
RATIO_GOAL = 2


def write_run(client: Client, name: str, events: int, wrong_index: int | None) -> None:
    """Each run has its own ids and times."""
    own = random.Random(name)
    client.send("PUT", f"/default/{name}", headers=JSON)

    def event(index: int) -> dict[str, object]:
        delta = "wrong" if index == wrong_index else WORDS[index % len(WORDS)]
        return {"id": own.randbytes(8).hex(), "ts": own.getrandbits(40), "type": "token", "step": index // 100, "delta": delta}

    all_events = map(event, range(events))
    while batch := list(itertools.islice(all_events, BATCH_EVENTS)):
        client.send("POST", f"/default/{name}", json.dumps(batch), JSON)


def seconds_to_read(stream: list[str], *flags: str) -> float:
    began = time.monotonic()
    for name in ("left", "right"):
        subprocess.run([*stream, "read", name, *flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)

    return time.monotonic() - began


def seconds_to_compare(stream: list[str], wrong_index: int) -> float:
    began = time.monotonic()
    done = subprocess.run([*stream, "diff", "left", "right", "--ignore=/id", "--ignore=/ts", "--json"], capture_output=True)
    seconds = time.monotonic() - began

    numbers = [difference["right"]["number"] for difference in json.loads(done.stdout)["differences"]]
    if numbers != [wrong_index + 1]:
        raise SystemExit(f"the differences are at the events {numbers} instead of {wrong_index + 1}")

    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, default=URSULA)
    parser.add_argument("--events", type=int, default=1_000_000, help="in each run")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    wrong_index = options.events * 9 // 10

    with launch(options.program) as launcher:
        server = launcher.single(f"--data-dir={launcher.data_folder('server')}")
        client = Client(server.address)
        write_run(client, "left", options.events, None)
        write_run(client, "right", options.events, wrong_index)

        stream = [str(options.program), "stream", f"--url={server.url}"]
        rounds = [
            (seconds_to_compare(stream, wrong_index), seconds_to_read(stream), seconds_to_read(stream, "--records"))
            for _ in range(options.rounds)
        ]

    to_plain = statistics.median(diff / plain for diff, plain, _ in rounds)
    to_records = statistics.median(diff / records for diff, _, records in rounds)
    seconds = statistics.median(diff for diff, _, _ in rounds)
    print(f"two runs of {options.events:,} events are compared in {seconds:.1f} s")
    print(f"that is {to_plain:.1f} times as long as reading them, and {to_records:.1f} times as long as with --records")
    conclude(to_plain <= RATIO_GOAL)


if __name__ == "__main__":
    main()
