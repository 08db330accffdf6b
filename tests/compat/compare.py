"""Checks that the library, HTTP API, command line and packages still have what was released."""

import argparse
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import facts
import flags
import library
import packages
import routes
from testkit import Cluster

HERE = Path(__file__).resolve().parent
RELEASES = HERE / "releases"

# Released defaults that are now the lower bound of one that follows the memory.
RAISED = {
    (f"copycat {name} --{flag}", f"lost: default {old}")
    for name in ("dev", "server") for flag, old in (("changes", 67108864), ("connections", 16384))
}


def report(baseline: Path, new: set[facts.Fact]) -> bool:
    """Prints how an interface differs from a released one. Returns whether it is compatible."""
    old, known = facts.read(baseline), baseline.with_suffix(".broken")
    excused = facts.read(known) if known.exists() else set()
    broken = set(facts.breaks(old, new)) - excused - RAISED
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


def check_rust(source: Path, program: Path | None, record: Path | None) -> bool:
    crates, features = library.document(source)
    found = {}
    if program:
        found["routes"] = set(routes.Api(routes.fetch(program)).facts())
        found["flags"] = set(flags.facts(program))

    if record:
        found["library"] = features.union(library.Library(crates, set()).facts())
        record.mkdir()
        for part, new in found.items():
            (record / f"{part}.txt").write_text(facts.text(new), "utf-8")
        return True

    results = []
    for release in sorted(RELEASES.iterdir()):
        old = facts.read(release / "library.txt")
        found["library"] = features.union(library.Library(crates, old).facts())
        results += [report(release / f"{part}.txt", new) for part, new in found.items()]
    return all(results)


def check_packages(source: Path, program: Path | None, record: Path | None, work: Path) -> bool:
    results = []
    for current in packages.build(source, work):
        name, new = current.language.name, current.facts()
        if record:
            (record / f"{name}.txt").write_text(facts.text(new), "utf-8")
            shutil.copy(current.archive, record)
            continue
        for baseline in sorted(RELEASES.glob(f"*/{name}.txt")):
            results.append(report(baseline, new))
            if not program:
                continue
            release = baseline.parent
            released = packages.Package(current.language, release, work)
            for which, package in ("released", released), ("current", current):
                with Cluster(program, level=0) as cluster:
                    package.run(release / "tour", cluster.urls[0])
                print(f"compat: {name} tour of {release.name}: passed with the {which} package")
    return all(results)


def main() -> int:
    parser = argparse.ArgumentParser(prog="check", description=__doc__)
    parser.add_argument("program", type=Path, nargs="?", help="without it, no server is checked")
    parser.add_argument("--source", type=Path, default=HERE.parent.parent, help="the workspace")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--record", metavar="COMMIT", help="write the baselines of a new release")
    mode.add_argument("--packages", action="store_true", help="only the packages, without Cargo")
    options = parser.parse_args()
    if options.record and not options.program:
        parser.error("--record needs the program")
    program = options.program and options.program.resolve()
    record = options.record and RELEASES / options.record

    passed = options.packages or check_rust(options.source, program, record)
    with tempfile.TemporaryDirectory() as work:
        passed &= check_packages(options.source, program, record, Path(work))
    return 0 if passed else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except subprocess.TimeoutExpired as error:
        sys.exit(f"error: {' '.join(error.cmd)} did not finish")
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: {' '.join(error.cmd)} failed")
