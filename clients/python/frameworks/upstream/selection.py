"""A plugin of pytest that keeps the tests of a framework which use its store, except the excluded ones, and shows why a test fails."""

from __future__ import annotations

import fnmatch
import inspect
import itertools
from collections.abc import Collection, Generator, Iterator
from pathlib import Path
from types import CodeType
from typing import Any

import pytest
from support import gave_up, shared_server

stores: set[str] = set()
"""The names of the classes and fixtures that are swapped."""
numbers = itertools.count()


def url() -> str:
    return str(shared_server().url)


def new_prefix() -> str:
    return f"{next(numbers)}/"


def excluded(framework: str) -> list[str]:
    """The patterns below `[framework]` in excluded.txt."""
    section = Path(__file__).with_name("excluded.txt").read_text(encoding="utf-8").partition(f"[{framework}]\n")[2].partition("\n[")[0]
    return [line for line in section.splitlines() if line and not line.startswith("#")]


def select(framework: str, config: pytest.Config, items: list[Any]) -> None:
    using = [item for item in items if uses_store(item)]
    dropped: set[pytest.Item] = set()
    for pattern in excluded(framework):
        matches = {item for item in using if fnmatch.fnmatchcase(item.nodeid, f"tests/{pattern}".replace("[", "[[]") + "*")}
        if (
            not matches
            and any(item.nodeid.startswith(f"tests/{pattern.partition('::')[0]}") for item in items)
            and not config.option.keyword
        ):
            raise pytest.UsageError(f"excluded.txt has {pattern}, which matches no test that uses the store")
        dropped |= matches
    config.hook.pytest_deselected(items=[*dropped])
    items[:] = [item for item in using if item not in dropped]


def uses_store(item: Any) -> bool:
    fixtures = [definition.func for definitions in item._fixtureinfo.name2fixturedefs.values() for definition in definitions]
    parameters = item.callspec.params.values() if hasattr(item, "callspec") else ()
    return not stores.isdisjoint([*item.fixturenames, *names_in([item.function, *fixtures, *parameters], set())])


def names_in(values: Collection[Any], seen: set[int]) -> Iterator[str]:
    """The global names in functions and classes of the tests, and in those that they use."""
    for value in values:
        if id(value) in seen or not (inspect.isclass(value) or inspect.isroutine(value)):
            continue
        seen.add(id(value))
        yield getattr(value, "__name__", "")
        if not (getattr(value, "__module__", None) or "").rpartition(".")[2].startswith(("test", "helpers", "simple_session")):
            continue
        if inspect.isclass(value):
            yield from names_in([*value.__bases__, *vars(value).values()], seen)
        elif inspect.isfunction(function := inspect.unwrap(value)):
            yield from (names := [*names_of(function.__code__)])
            yield from names_in([function.__globals__.get(name) for name in names], seen)


def names_of(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from names_of(inner)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        report.sections.append(("server", str(gave_up(""))))
    return report
