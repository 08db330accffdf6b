"""Compares the HTTP API, the command line and the packages with those of the last release."""

import argparse
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import accepted
import facts
import flags
import packages
import routes
from testkit import Cluster

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
BASELINE = HERE / "baseline"


def listings(
    program: Path | None, built: list[packages.Package]
) -> Iterator[tuple[str, set[facts.Fact]]]:
    if program:
        yield "routes", set(routes.Api(routes.fetch(program)).facts())
        yield "flags", set(flags.facts(program))
    for package in built:
        yield package.language.name, package.facts()


def record(program: Path, built: list[packages.Package]) -> None:
    for part, found in listings(program, built):
        (BASELINE / f"{part}.txt").write_text(facts.text(found), "utf-8")
    for package in built:
        for old in BASELINE.glob(package.language.archive):
            old.unlink()
        shutil.copy(package.archive, BASELINE)
    (BASELINE / "version").write_text(flags.ask(program, ["--version"]).split()[1] + "\n")


def report(part: str, new: set[facts.Fact], intended: list[accepted.Accepted]) -> bool:
    """Prints how an interface differs from the released one. Returns whether that is intended."""
    old = facts.read(BASELINE / f"{part}.txt")
    found = {f"{subject} | {fact}": subject for subject, fact in facts.breaks(old, new)}
    broken = sorted(line for line in found if not any(it.matches(part, line) for it in intended))
    unused = [
        it.pattern
        for it in intended
        if it.part == part and not any(it.matches(part, line) for line in found)
    ]
    if broken:
        subjects = {found[line] for line in broken}
        today = {(subject, f"now: {fact}") for subject, fact in new - old if subject in subjects}
        title = f"error: no upgrade step in CHANGELOG.md accepts these breaks of the {part}:"
        print(title, *broken, facts.text(today), sep="\n", file=sys.stderr)
    if unused:
        title = f"error: CHANGELOG.md accepts breaks of the {part} that do not exist:"
        print(title, *unused, sep="\n", file=sys.stderr)
    if not (broken or unused):
        print(f"compat: {part}: {len(old)} facts, {len(found)} intended breaks, no others")
    return not (broken or unused)


def run_tours(program: Path, current: packages.Package, work: Path) -> None:
    released = packages.Package(current.language, BASELINE, work)
    for which, package in ("released", released), ("current", current):
        with Cluster(program, level=0) as cluster:
            package.run(BASELINE / "tour", cluster.urls[0])
        print(f"compat: {current.language.name} tour: passed with the {which} package")


def main() -> int:
    parser = argparse.ArgumentParser(prog="check", description=__doc__)
    parser.add_argument("program", type=Path, nargs="?", help="without it, no server is checked")
    parser.add_argument("--record", action="store_true", help="make this build the baseline")
    options = parser.parse_args()
    if options.record and not options.program:
        parser.error("--record needs the program")
    program = options.program and options.program.resolve()

    with tempfile.TemporaryDirectory() as work:
        built = packages.build(Path(work))
        if options.record:
            record(program, built)
            return 0
        version = (BASELINE / "version").read_text().strip()
        try:
            intended = accepted.read((ROOT / "CHANGELOG.md").read_text("utf-8"), version)
        except ValueError as error:
            sys.exit(f"error: CHANGELOG.md: {error}")
        results = [report(part, found, intended) for part, found in listings(program, built)]
        for package in built if program else ():
            run_tours(program, package, Path(work))
    return 0 if all(results) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except subprocess.TimeoutExpired as error:
        sys.exit(f"error: {' '.join(error.cmd)} did not finish")
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: {' '.join(error.cmd)} failed")
