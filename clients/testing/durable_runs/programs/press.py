"""Presses a button of the guide for each line `BUTTON STREAM [ARGUMENT]`, and answers `ok` or the code of its error."""

import sys

import buttons
from app import client
from ursula_client import UrsulaError

for line in sys.stdin:
    button, name, *arguments = line.split()
    if button == "start":
        arguments = [name]
    try:
        getattr(buttons, button)(client.stream(name), *arguments)
        print("ok", flush=True)
    except UrsulaError as error:
        print(error.code, flush=True)
