"""Presses a button of the guide for each line `BUTTON RUN`, and answers `ok` or the code of its error."""

import sys

import buttons
from app import client
from ursula_client import UrsulaError

for line in sys.stdin:
    button, name = line.split()
    prompt = [name] if button == "start" else []
    try:
        getattr(buttons, button)(client.stream(name), *prompt)
        print("ok", flush=True)
    except UrsulaError as error:
        print(error.code, flush=True)
