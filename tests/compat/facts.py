"""An interface is a set of facts, each about a subject such as a function, a route or a flag.

A fact that begins with "requires" is a duty of the caller: it may go, but a released subject gets
no new one. Every other fact is a promise: more may come, but none may go.
"""

import operator
from collections.abc import Iterable, Iterator
from itertools import groupby
from pathlib import Path
from typing import Any

Json = Any
Fact = tuple[str, str]
Facts = Iterator[Fact]

# The limits of JSON Schema, each with the test that a new number is no stricter than an old one.
LIMITS = {
    **dict.fromkeys(("minimum", "minLength", "minItems"), operator.le),
    **dict.fromkeys(("maximum", "maxLength", "maxItems"), operator.ge),
}


def read(file: Path) -> set[Fact]:
    lines = (line.split(" | ") for line in file.read_text("utf-8").splitlines())
    return {(subject, fact) for subject, *facts in lines for fact in facts}


def text(facts: Iterable[Fact]) -> str:
    """Returns one line for each subject."""
    groups = groupby(sorted(facts), operator.itemgetter(0))
    return "".join(" | ".join([name, *(it for _, it in group)]) + "\n" for name, group in groups)


def is_relaxed(subject: str, duty: str, old: set[Fact]) -> bool:
    limit, _, number = duty.removeprefix("requires ").partition(" ")
    return limit in LIMITS and any(
        LIMITS[limit](float(number), float(fact.split()[-1]))
        for other, fact in old
        if other == subject and fact.startswith(f"requires {limit} ")
    )


def breaks(old: set[Fact], new: set[Fact]) -> Facts:
    """Yields the differences that could break a program."""
    released = {subject for subject, _ in old}
    for subject, fact in old - new:
        if not fact.startswith("requires "):
            yield subject, f"lost: {fact}"
    for subject, fact in new - old:
        is_duty = fact.startswith("requires ")
        if is_duty and subject in released and not is_relaxed(subject, fact, old):
            yield subject, f"new: {fact}"
