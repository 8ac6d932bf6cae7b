"""Starts a worker, and shows one run from its question to its end."""

import runpy
import sys
from contextlib import suppress
from uuid import uuid4

import background
import preflight


def main() -> None:
    preflight.check()
    # The check has found the client.
    from ursula_client import UrsulaError

    name = f"runs/{uuid4()}"
    print("Console:", preflight.console_url(name))
    print("The mail server fails once on purpose, so the worker logs one error with its traceback.")
    print(flush=True)

    with background.worker():
        sys.argv = ["demo.py", name]
        try:
            runpy.run_path(str(preflight.FOLDER / "demo.py"))
        except UrsulaError as error:
            sys.exit(f"The run cannot go on: {error}")


with suppress(KeyboardInterrupt, EOFError):
    main()
