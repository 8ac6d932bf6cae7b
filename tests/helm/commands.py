"""Runs programs, renders the chart, and waits for conditions."""

import functools
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import yaml

# An object of Kubernetes, or a part of one.
Object = dict[str, Any]
T = TypeVar("T")

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
SOURCE = ROOT / "deploy/helm/ursula"
WORK = Path(os.environ["WORK"])
LOGS = Path(os.environ["LOGS"])
# Values that turn every feature on.
EVERYTHING = HERE / "everything.yaml"
# Values that accept every risk, so that a release needs no secret and no store.
RISKS = ["store.allowNone", "gateway.settings.without_tokens", "gateway.settings.without_tls", "node.settings.without_tls"]
TRIAL = ",".join(f"{risk}=true" for risk in RISKS)


def attempt(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=120, stdin=subprocess.DEVNULL)


def run(*command: str | Path) -> str:
    ended = attempt(*command)
    assert ended.returncode == 0, f"{' '.join(map(str, command))} ended with {ended.returncode}:\n{ended.stdout}{ended.stderr}"
    return ended.stdout


def assert_refused(words: str, *command: str | Path) -> None:
    ended = attempt(*command)
    assert ended.returncode != 0, f"not refused: {' '.join(map(str, command))}"
    assert words in ended.stderr, f"{' '.join(map(str, command))} does not say {words!r}:\n{ended.stderr}"


def eventually(what: str, condition: Callable[[], T | None], seconds: float = 90) -> T:
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(0.1)
    return result


def page_scripts() -> dict[str, str]:
    """The commands of docs/operate/kubernetes.md by their heading. Each begins with the functions that any section defines."""
    sections = re.split(r"^## ", (ROOT / "docs/operate/kubernetes.md").read_text(), flags=re.MULTILINE)
    scripts = {section.split("\n")[0]: "".join(re.findall(r"^```text\n(.*?)^```", section, re.M | re.S)) for section in sections}
    functions = "".join(re.findall(r"^\w+\(\) \{.*\n", "".join(scripts.values()), re.M))
    return {heading: functions + script for heading, script in scripts.items() if script}


@functools.cache
def package(version: str | None = None) -> Path:
    """The chart as an archive, which has copies in place of its links."""
    # The cache can miss while another thread reads an archive of this version.
    folder = Path(tempfile.mkdtemp(prefix="chart-", dir=WORK))
    run("helm", "package", SOURCE, "--destination", folder, *(["--version", version] if version else []))
    return next(folder.iterdir())


def template(*flags: str | Path, release: str = "ursula") -> list[str | Path]:
    """Without a file of values, the release is a trial."""
    trial = [] if "--values" in flags else ["--set", TRIAL]
    return ["helm", "template", release, package(), "--namespace", "streams", "--set", "image.repository=ursula", *trial, *flags]


@functools.cache
def render(*flags: str | Path) -> dict[str, Object]:
    """The objects of the release `ursula` in the namespace `streams`, by KIND/NAME."""
    objects = yaml.load_all(run(*template(*flags)), yaml.CSafeLoader)
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in objects if each}
