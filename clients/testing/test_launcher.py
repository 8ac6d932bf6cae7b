"""Tests of the launcher, with the program in URSULA_PROGRAM."""

import contextlib
import io
import os
import sys
import unittest
from pathlib import Path

from launcher import Launcher, status_of, wait_for


@unittest.skipUnless(os.environ.get("URSULA_PROGRAM"), "URSULA_PROGRAM is not set")
class Launching(unittest.TestCase):
    def test_a_server_that_cannot_start_shows_its_log(self) -> None:
        with Launcher() as launcher, self.assertRaisesRegex(RuntimeError, "(?s)exit code 2.*--no-such-flag"):
            launcher.single("--no-such-flag")

    def test_a_failure_prints_the_logs_of_the_processes_that_should_run(self) -> None:
        errors = io.StringIO()

        with contextlib.redirect_stderr(errors), self.assertRaises(ZeroDivisionError), Launcher() as launcher:
            launcher.single(name="killed").kill()
            running = launcher.single(name="running")
            raise ZeroDivisionError

        self.assertIn(f"Ursula serves streams on {running.url}", errors.getvalue())
        self.assertNotIn("--- killed", errors.getvalue())

    def test_a_killed_cluster_returns_at_its_addresses(self) -> None:
        with Launcher() as launcher:
            cluster = launcher.cluster("--groups=1", nodes=1)
            address = cluster.gateways[0].address

            cluster.kill()
            self.assertIsNone(status_of(address, "/ready"))

            cluster.start()
            self.assertEqual(status_of(address, "/ready"), 200)

    def test_the_members_of_a_local_cluster_end_with_the_block(self) -> None:
        with Launcher() as launcher:
            pids = launcher.local_cluster("--nodes=1", "--gateways=1").pids()

        self.assertEqual([Path(f"/proc/{pid}").exists() for pid in pids], [False] * 3)

    def test_a_server_ends_with_a_killed_test(self) -> None:
        program = "import launcher, signal; owner = launcher.Launcher(); print(owner.single().address); signal.pause()"

        with Launcher() as launcher:
            env = {"PYTHONPATH": str(Path(__file__).parent), "TMPDIR": str(launcher.folder)}
            test = launcher.start("test", [sys.executable, "-u", "-c", program], env)
            address = test.wait_for_output(r"(\S+)\n")[1]
            self.assertEqual(status_of(address, "/ready"), 200)

            test.kill()
            wait_for("the end of the server", lambda: status_of(address, "/ready") is None)
