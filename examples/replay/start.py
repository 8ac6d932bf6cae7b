"""Runs the replay, and names the streams that it leaves."""

import runpy
import sys
from contextlib import suppress

import preflight


def main() -> None:
    preflight.check()
    # The check has found the client.
    from ursula_client import UrsulaError

    try:
        variables = runpy.run_path(str(preflight.FOLDER / "replay.py"))
    except UrsulaError as error:
        sys.exit(f"The replay has failed: {error}")

    print()
    print("Console:", preflight.console_url("replay/orders/42"))
    print("The fix:", preflight.console_url(variables["attempt"].name))


with suppress(KeyboardInterrupt):
    main()
