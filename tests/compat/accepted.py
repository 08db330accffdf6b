"""Reads the intended breaks from the changelog, where each stands beside its upgrade step."""

import re
from dataclasses import dataclass

PARTS = ("routes", "flags", "python", "typescript")


@dataclass(frozen=True)
class Accepted:
    """A line of a comment such as `<!-- compat flags: copycat put --old | lost: * -->`."""

    part: str
    pattern: str

    def matches(self, part: str, difference: str) -> bool:
        expression = ".*".join(map(re.escape, self.pattern.split("*")))
        return part == self.part and re.fullmatch(expression, difference) is not None


def read(changelog: str, version: str) -> list[Accepted]:
    """Returns the differences that the steps for an upgrade from a version accept."""
    heading = rf"^### Upgrading from {re.escape(version)}\n(.*?)(?=^##|\Z)"
    section = "".join(re.findall(heading, changelog, re.MULTILINE | re.DOTALL))
    found = []
    for comment in re.findall(r"<!--\s*compat\b(.*?)-->", section, re.DOTALL):
        part, _, lines = (it.strip() for it in comment.partition(":"))
        if part not in PARTS or not lines:
            raise ValueError(f"expected `compat {'|'.join(PARTS)}: DIFFERENCE`: {comment.strip()}")
        found += [Accepted(part, line.strip()) for line in lines.splitlines() if line.strip()]
    return found
