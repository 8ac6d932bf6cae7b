"""Runs the replay, and names the streams that it leaves."""

import runpy
from contextlib import suppress

import preflight


def main() -> None:
    preflight.check()
    runpy.run_path(str(preflight.FOLDER / "replay.py"))

    print()
    print("Console:", preflight.console_url("replay/orders/42"))
    print("The fix:", preflight.console_url("replay/attempts/42"))


with suppress(KeyboardInterrupt):
    main()
