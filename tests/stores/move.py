#!/usr/bin/env python3
"""A cluster moves under load from MinIO to SeaweedFS, with other credentials and another region, and loses nothing.

usage: move.py PROGRAM FOLDER       the folder has `minio` and `weed`; needs a network with only loopback
"""

import contextlib
import itertools
import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "clients/testing"))
from launcher import BUCKET, STORE_VARIABLES, Launcher, wait_for  # noqa: E402

WRITERS = 4
SEAWEED = "http://127.0.0.1:8333"
NEW_KEY, NEW_SECRET = "new-key", "new-secret"
SMALL = ["--cores=1", f"--segment-bytes={24 << 20}", "--disk-reserve-bytes=0", "--offload-interval-ms=200"]
PADDING = "-" * 20_000


def send(method: str, url: str, body: object = None) -> bytes:
    request = urllib.request.Request(url, method=method)
    if body is not None:
        request.data = json.dumps(body).encode()
        request.add_header("Content-Type", "application/json")

    with urllib.request.urlopen(request, timeout=60) as response:
        return response.read()


def write_until_stopped(url: str) -> int:
    """Returns the number of acknowledged appends."""
    send("PUT", url, [])
    for number in itertools.count():
        try:
            send("POST", url, {"number": number, "padding": PADDING})
        except urllib.error.HTTPError as error:
            assert b"writes_stopped" in error.read(), error
            break
    return number


def start_seaweed(launcher: Launcher, program: Path) -> None:
    identity = {"name": "new", "credentials": [{"accessKey": NEW_KEY, "secretKey": NEW_SECRET}], "actions": ["Admin"]}
    identities = launcher.folder / "identities.json"
    identities.write_text(json.dumps({"identities": [identity]}))

    data = launcher.folder / "seaweed"
    data.mkdir()
    flags = [f"-dir={data}", "-ip=127.0.0.1", "-master.volumeSizeLimitMB=256", "-s3", f"-s3.config={identities}"]
    launcher.start("seaweed", [str(program), "server", *flags])

    def has_bucket() -> bool:
        with contextlib.suppress(OSError):
            return send("POST", f"http://127.0.0.1:8888/buckets/{BUCKET}/") is not None
        return False

    wait_for("a bucket", has_bucket)


def main(program: Path, servers: Path) -> None:
    with Launcher(program) as old_side, Launcher(program) as new_side, ThreadPoolExecutor(WRITERS) as threads:
        profiles = old_side.folder / "credentials"
        old_key, old_secret = STORE_VARIABLES["AWS_ACCESS_KEY_ID"], STORE_VARIABLES["AWS_SECRET_ACCESS_KEY"]
        profiles.write_text(f"[old]\naws_access_key_id = {old_key}\naws_secret_access_key = {old_secret}\n")

        os.environ.update(STORE_VARIABLES)
        old_url, old_endpoint = f"s3://{BUCKET}/old", f"http://{old_side.minio(servers / 'minio')}"
        old_store = [f"--store={old_url}", f"--store-endpoint={old_endpoint}", "--store-path-style=true"]
        print(old_side.ursula("backup", "check-store", *old_store))
        old = old_side.cluster(*old_store, "--groups=2", *SMALL)

        os.environ.update(AWS_ACCESS_KEY_ID=NEW_KEY, AWS_SECRET_ACCESS_KEY=NEW_SECRET, AWS_SHARED_CREDENTIALS_FILE=str(profiles))
        start_seaweed(new_side, servers / "weed")
        new_store = [f"--store=s3://{BUCKET}/new", f"--store-endpoint={SEAWEED}", "--store-path-style=true", "--store-region=eu-west-1"]
        check = [str(program), "backup", "check-store", *new_store]
        wait_for("a suitable store", lambda: subprocess.run(check, capture_output=True).returncode == 0)
        print(new_side.ursula("backup", "check-store", *new_store))
        new = new_side.cluster(*new_store, "--groups=4", *SMALL)

        paths = [f"/v1/stream/runs/{number}" for number in range(WRITERS)]
        counts = threads.map(write_until_stopped, [f"http://{old.gateways[0].address}{path}" for path in paths])
        source = [f"--from={old_url}", f"--from-endpoint={old_endpoint}", "--from-region=us-east-1", "--from-profile=old"]
        command = ["restore", "--ahead", *source, *new_store, f"--address={new.nodes[0].address}"]
        try:
            killed = new_side.start("killed", [str(program), *command])
            killed.wait_for_output("caught up")
            killed.kill()

            copy = new_side.start("copy", [str(program), *command])
            copy.wait_for_output("caught up")
        finally:
            old_side.ursula("cluster", "stop-writes", f"--address={old.nodes[0].address}")
        assert copy.child.wait(60) == 0

        acknowledged = list(counts)
        for path, count in zip(paths, acknowledged):
            messages = json.loads(send("GET", f"http://{new.gateways[0].address}{path}"))
            assert count > 0 and messages == [{"number": number, "padding": PADDING} for number in range(count)], path

        assert "already restored" in new_side.ursula(*command)
        new_side.ursula("backup", "verify", f"--from=s3://{BUCKET}/new", *new_store[1:])
        print(f"stores: all {sum(acknowledged)} acknowledged appends have moved")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
