"""A folder with the files of an example, and the processes that run in it."""

import asyncio
import contextlib
import itertools
import json
import os
import re
import shutil
import sys
from asyncio.subprocess import PIPE, Process
from dataclasses import asdict, dataclass
from pathlib import Path

from launcher import ROOT
from workers.waiting import same, until

GUIDES = {"durable-run": ROOT / "docs/guides/durable-runs.md", "chat": ROOT / "docs/guides/chat.md"}
OUTPUT_BLOCK = re.compile(r"^```text output\n(.*?)^```$", re.MULTILINE | re.DOTALL)
LANGUAGES = ("python", "typescript")


@dataclass(frozen=True)
class Settings:
    """What `programs/harness.py` and `programs/harness.mjs` read."""

    url: str
    bucket: str
    token_file: str | None = None
    token_url: str | None = None
    """A backend that has a token for each program below this URL."""
    ca_file: str | None = None
    """For Python. Node reads NODE_EXTRA_CA_CERTS."""
    approval_seconds: int = 6
    sleep_seconds: int = 3
    lease_seconds: int = 4
    attempts: int = 6


class Project(contextlib.AbstractAsyncContextManager):
    def __init__(self, folder: Path, url: str, example: str = "durable-run") -> None:
        self.folder = folder
        self._url = url
        self._logs: dict[Process, Path] = {}
        self._numbers = itertools.count()
        self.shown_output = "".join(OUTPUT_BLOCK.findall(GUIDES[example].read_text()))

        shutil.copytree(ROOT / "examples" / example, folder, ignore=shutil.ignore_patterns("node_modules"), dirs_exist_ok=True)
        (folder / "node_modules").mkdir()
        (folder / "node_modules/ursula-client").symlink_to(ROOT / "clients/typescript")

    def replace_app(self, settings: Settings, app: str = "app") -> None:
        """The workers and the buttons stay as the example has them."""
        shutil.copytree(Path(__file__).parent / "programs", self.folder, dirs_exist_ok=True)
        for suffix in ("py", "mjs"):
            (self.folder / f"{app}.{suffix}").replace(self.folder / f"app.{suffix}")
        (self.folder / "settings.json").write_text(json.dumps(asdict(settings)))
        (self.folder / "effects.jsonl").touch()
        (self.folder / "runs").mkdir()

    async def start(self, language: str, name: str, *arguments: str) -> Process:
        command = [sys.executable, f"{name}.py"]
        if language == "typescript":
            # By default V8 enlarges a heap of 13 MiB to 85 MiB in steps, which would look like a leak, or hide one.
            command = ["node", "--liftoff-only", "--optimize-for-size", f"{name}.mjs"]
        environment = {**os.environ, "PYTHONPATH": str(ROOT / "clients/python"), "URSULA_URL": self._url}
        path = self.folder / f"{name}-{language}-{next(self._numbers)}.log"
        with path.open("w") as log:
            process = await asyncio.create_subprocess_exec(
                *command, *arguments, cwd=self.folder, env=environment, stdin=PIPE, stdout=PIPE, stderr=log
            )
        self._logs[process] = path
        return process

    def check_alive(self, process: Process) -> None:
        assert process.returncode is None, f"a program has ended with {process.returncode}:\n{self.errors(process)}"

    async def output(self, process: Process) -> str:
        """Waits for a program to succeed."""
        await until(f"the end of {self._logs[process].stem}", lambda: process.returncode is not None)
        same(f"{self.errors(process)}\nthe exit code", process.returncode, 0)
        output, _ = await process.communicate()
        return output.decode()

    def errors(self, process: Process) -> str:
        return self._logs[process].read_text()[-3000:]

    async def __aexit__(self, *_: object) -> None:
        for process in list(self._logs):
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()


class Buttons:
    """The buttons of the example in one language, pressed by `programs/press`."""

    def __init__(self, project: Project, process: Process) -> None:
        self._project = project
        self._process = process
        self._lock = asyncio.Lock()

    async def press(self, button: str, run: str, *arguments: str) -> bool:
        """Returns whether the server has accepted it."""
        assert self._process.stdin and self._process.stdout
        async with self._lock:
            self._process.stdin.write(" ".join([button, run, *arguments]).encode() + b"\n")
            answer = (await self._process.stdout.readline()).decode().strip()
        is_expected = answer in ("ok", "stream_closed", "timer_condition_unmet")
        assert is_expected, f"{button} {run}: {answer}\n{self._project.errors(self._process)}"
        return answer == "ok"
