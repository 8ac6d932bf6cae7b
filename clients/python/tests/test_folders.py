"""The plan of the package: each folder uses only those before it, and no files import each other in a circle."""

from __future__ import annotations

import ast
import graphlib
import unittest
from collections.abc import Iterator
from pathlib import Path

import ursula_client

PACKAGE = Path(ursula_client.__file__).parent
LAYERS = ["transport", "write", "read", "admin", "work", "handles", "integrations", "entries"]
HANDLES = {"aio", "aio_state", "aio_stream", "aio_writer", "sync", "sync_state", "sync_stream", "work_event"}
ENTRIES = {"__init__", "claude", "langgraph", "openai_agents"}


def layer_of(file: Path) -> str:
    first = file.relative_to(PACKAGE).parts[0].removesuffix(".py")
    return "handles" if first in HANDLES else "entries" if first in ENTRIES else first


def imports_of(file: Path) -> Iterator[Path]:
    """The files of the package that a file imports, except handles whose types it only names."""
    nodes = list(ast.walk(ast.parse(file.read_text(encoding="utf-8"))))
    guards = [node for node in nodes if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"]
    of_types = {statement for guard in guards for statement in guard.body}

    for node in nodes:
        if isinstance(node, ast.Import):
            assert all(name.name.partition(".")[0] != PACKAGE.name for name in node.names), f"{file} needs relative imports"
        if not isinstance(node, ast.ImportFrom):
            continue

        parts = node.module.split(".") if node.module else []
        if node.level == 0:
            assert parts[0] != PACKAGE.name, f"{file} needs relative imports"
            continue

        module = file.parents[node.level - 1].joinpath(*parts)
        for name in node.names:
            candidates = (module / f"{name.name}.py", module / name.name / "__init__.py", module.with_suffix(".py"), module / "__init__.py")
            imported = next(filter(Path.exists, candidates))
            if not (node in of_types and layer_of(imported) == "handles"):
                yield imported


class Folders(unittest.TestCase):
    def setUp(self) -> None:
        self.imports = {file: set(imports_of(file)) for file in PACKAGE.rglob("*.py")}

    def test_the_top_has_only_handles_entries_and_the_folders(self) -> None:
        self.assertEqual(set(map(layer_of, self.imports)), set(LAYERS))

    def test_each_folder_uses_only_those_before_it(self) -> None:
        rank = {file: LAYERS.index(layer_of(file)) for file in self.imports}
        upwards = [f"{file} imports {other}" for file, others in self.imports.items() for other in others if rank[other] > rank[file]]
        self.assertEqual(upwards, [])

    def test_no_files_import_each_other_in_a_circle(self) -> None:
        order = list(graphlib.TopologicalSorter(self.imports).static_order())
        self.assertCountEqual(order, self.imports)
