"""The examples work as they are, and print what their guides show."""

from asyncio.subprocess import Process
from pathlib import Path

from launcher import Launcher
from ursula_client import AsyncStream, AsyncUrsula
from workers.waiting import same, until

from .project import LANGUAGES, Project


async def test(folder: Path) -> None:
    with Launcher(folder=folder) as launcher:
        url = launcher.single().url
        await check_runs(folder / "runs", url)
        await check_chat(folder / "chat", url)


async def check_chat(folder: Path, url: str) -> None:
    async with Project(folder, url, "chat") as project:
        for language in LANGUAGES:
            demo = await project.start("python", "demo")
            worker = await project.start(language, "worker")
            same(f"the chat with {language}", await project.output(demo), project.shown_output)

            worker.terminate()
            await project.output(worker)
            same(f"the log of the worker in {language}", project.errors(worker), "")


async def check_runs(folder: Path, url: str) -> None:
    async with Project(folder, url) as project:
        for language in LANGUAGES:
            demo = await project.start("python", "demo")
            press_enter(demo)
            worker = await project.start(language, "worker")
            same(f"the output with {language}", await project.output(demo), project.shown_output)
            await check_foreign_events(url, f"runs/{language}")
            await check_fork(url, f"runs/{language}")
            worker.terminate()
            await project.output(worker)
        await project.output(await project.start("python", "script"))


def press_enter(process: Process) -> None:
    assert process.stdin
    process.stdin.write(b"\n")


async def check_foreign_events(url: str, name: str) -> None:
    """Events without a type do not block a run."""
    async with AsyncUrsula(url) as client:
        run = client.stream(name)
        messages = [{"comment": "hello"}, "text", None, {"type": "question", "content": "Write to Ada"}]
        await run.create(messages=messages, attributes={"status": "running"})
        await await_draft(run)


async def check_fork(url: str, name: str) -> None:
    """A fork with another question runs, although it has no attributes."""
    async with AsyncUrsula(url) as client:
        fork = await client.stream(name).fork(f"{name}-fork", before="start")
        await fork.append({"type": "question", "content": "Write to Bob"})
        await await_draft(fork)


async def await_draft(run: AsyncStream) -> None:
    async def is_waiting() -> bool:
        attributes = await run.attributes()
        return attributes.data.get("status") == "waiting"

    await until(f"the draft of {run.name}", is_waiting)
