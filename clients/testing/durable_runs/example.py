"""The blocks of the guide work as they are, and print what it shows."""

from pathlib import Path

from workers.servers import single_server
from workers.waiting import same

from .project import LANGUAGES, Project


async def test(folder: Path) -> None:
    async with single_server(folder / "server.log") as url, Project(folder, url) as project:
        for language in LANGUAGES:
            demo = await project.start("python", "demo")
            worker = await project.start(language, "worker")
            same(f"the output with {language}", await project.output(demo), project.shown_output)
            worker.terminate()
            await project.output(worker)
        await project.output(await project.start("python", "script"))
