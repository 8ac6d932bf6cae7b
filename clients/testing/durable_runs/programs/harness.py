"""What the replacements of the guides' app.py share: the settings, the client, and the log of effects."""

import json
import os
import sys
import time
from pathlib import Path
from urllib.request import urlopen
from uuid import uuid4

from ursula_client import Ursula

settings = json.loads(Path("settings.json").read_text())


def token():
    if settings["token_url"]:
        with urlopen(f"{settings['token_url']}/{Path(sys.argv[0]).stem}") as response:
            return response.read().decode()
    return Path(settings["token_file"]).read_text().strip()


has_token = settings["token_url"] or settings["token_file"]
client = Ursula(settings["url"], bucket=settings["bucket"], token=token if has_token else None, tls=settings["ca_file"])
APPROVAL_SECONDS = settings["approval_seconds"]
SLEEP_SECONDS = settings["sleep_seconds"]
LEASE_SECONDS = settings["lease_seconds"]
ATTEMPTS = settings["attempts"]
effects = os.open("effects.jsonl", os.O_WRONLY | os.O_APPEND)


def log_effect(run, step, argument):
    effect = {"id": str(uuid4()), "run": run, "step": step, "argument": argument}
    origin = {"language": "python", "pid": os.getpid(), "time": time.time()}
    os.write(effects, (json.dumps(effect | origin) + "\n").encode())
    return effect["id"]
