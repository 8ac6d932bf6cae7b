"""Runs the Python examples of documents, and compares the reference with the library."""

from __future__ import annotations

import contextlib
import dataclasses
import inspect
import io
import re
import unittest
from pathlib import Path

import ursula_client
from ursula_client import Ursula
from ursula_client.transport.errors import KINDS

from .support import ServerTest

ROOT = Path(__file__).parents[3]
BLOCK = re.compile(r"^```([^\n]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


class Documents(ServerTest):
    def run_examples(self, document: str, times: int) -> None:
        server = self.own_server()
        for _ in range(times):
            names: dict[str, object] = {}
            output = ""
            for block in BLOCK.finditer((ROOT / document).read_text(encoding="utf-8")):
                language, text = block.groups()
                with self.subTest(document, text=text):
                    if language == "python":
                        self.assertEqual(output, "", "an example prints more than is shown")
                        printed = io.StringIO()
                        with contextlib.redirect_stdout(printed):
                            exec(compile(text.replace("http://127.0.0.1:4437", server.url), document, "exec", dont_inherit=True), names)
                        output = printed.getvalue()
                    elif language == "text output":
                        self.assertEqual(output, text)
                        output = ""
                    else:
                        self.assertEqual(language, "text", "is this an example?")
            self.assertEqual(output, "")
            for client in names.values():
                if isinstance(client, Ursula):
                    client.close()

    def test_examples_print_what_is_shown_each_time(self) -> None:
        self.run_examples("clients/python/README.md", 2)


class Reference(unittest.TestCase):
    def setUp(self) -> None:
        self.text = (ROOT / "clients/python/REFERENCE.md").read_text(encoding="utf-8")

    def test_has_every_public_name(self) -> None:
        self.assertEqual(set(ursula_client.__all__) - code_words(self.text), set())

    def test_has_every_member_and_option_in_the_section_of_its_class(self) -> None:
        sections = re.split(r"^#+ ", self.text, flags=re.MULTILINE)
        for name in ursula_client.__all__:
            kind = getattr(ursula_client, name)
            if not inspect.isclass(kind):
                continue
            with self.subTest(name):
                title = "Errors" if issubclass(kind, Exception) else f"`{name}`"
                (section,) = [section for section in sections if title in section.partition("\n")[0]]
                self.assertEqual(members(kind) - code_words(section), set())

    def test_has_every_error_code_of_the_library(self) -> None:
        package = Path(ursula_client.__file__).parent
        sources = "".join(file.read_text(encoding="utf-8") for file in package.rglob("*.py") if "integrations" not in file.parts)
        codes = re.findall(r'(?:\bcode=|"(?:no|later)", (?:True|False), )"(\w+)"', sources)
        self.assertIn("invalid_address", codes)
        self.assertEqual({*codes, *KINDS} - code_words(self.text), set())


def code_words(text: str) -> set[str]:
    return set(re.findall(r"\w+", " ".join(re.findall(r"`([^`]+)`", text))))


def members(kind: type) -> set[str]:
    """The public methods, properties, fields and options of a class."""
    names = {field.name for field in dataclasses.fields(kind)} if dataclasses.is_dataclass(kind) else set(inspect.get_annotations(kind))
    for name, member in vars(kind).items():
        names.add(name)
        is_constructed_by_users = name == "__init__" and kind.__name__ in ("Ursula", "AsyncUrsula", "UrsulaError")
        if inspect.isfunction(member) and (is_constructed_by_users or not name.startswith("_")):
            names.update(inspect.signature(member).parameters)
    return {name for name in names if not name.startswith("_")} - {"self"}
