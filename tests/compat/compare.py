"""Checks that the library, the HTTP API and the command line still have what was released."""

import argparse
import subprocess
import sys
from pathlib import Path

import facts
import flags
import library
import routes

HERE = Path(__file__).resolve().parent
RELEASES = HERE / "releases"


def report(baseline: Path, new: set[facts.Fact]) -> bool:
    """Prints how an interface differs from a released one. Returns whether it is compatible."""
    old, known = facts.read(baseline), baseline.with_suffix(".broken")
    excused = facts.read(known) if known.exists() else set()
    broken = set(facts.breaks(old, new)) - excused
    title = f"{baseline.stem} of {baseline.parent.name}"
    if not broken:
        print(f"compat: {title}: {len(old)} facts, {len(excused)} known differences, no break")
        return True
    subjects = {subject for subject, _ in broken}
    today = {
        (subject, f"now: {fact}")
        for subject, fact in new - old
        if subject in subjects and not fact.startswith("requires ")
    }
    print(f"error: this breaks the {title}:\n{facts.text(broken | today)}", file=sys.stderr)
    return False


def main() -> int:
    parser = argparse.ArgumentParser(prog="check", description=__doc__)
    parser.add_argument("program", type=Path, nargs="?", help="without it, only the library")
    parser.add_argument("--source", type=Path, default=HERE.parent.parent, help="the workspace")
    parser.add_argument("--record", metavar="COMMIT", help="write the baselines of a new release")
    options = parser.parse_args()
    if options.record and not options.program:
        parser.error("--record needs the program")

    crates, features = library.document(options.source)
    found = {}
    if options.program:
        program = options.program.resolve()
        found["routes"] = set(routes.Api(routes.fetch(program)).facts())
        found["flags"] = set(flags.facts(program))

    if options.record:
        found["library"] = features.union(library.Library(crates, set()).facts())
        (RELEASES / options.record).mkdir()
        for part, new in found.items():
            (RELEASES / options.record / f"{part}.txt").write_text(facts.text(new), "utf-8")
        return 0

    results = []
    for release in sorted(RELEASES.iterdir()):
        old = facts.read(release / "library.txt")
        found["library"] = features.union(library.Library(crates, old).facts())
        results += [report(release / f"{part}.txt", new) for part, new in found.items()]
    return 0 if all(results) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: {' '.join(error.cmd)} failed")
