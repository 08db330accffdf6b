"""Builds and unpacks the client packages, lists their public names, and runs programs on them."""

import json
import os
import shutil
import subprocess
import sys
import zipfile
from dataclasses import dataclass
from pathlib import Path

from facts import Fact

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
HTTPX = "httpx==0.28.1"


@dataclass(frozen=True)
class Language:
    name: str
    archive: str
    suffix: str
    interpreter: str


PYTHON = Language("python", "*.whl", ".py", "../venv/bin/python")
TYPESCRIPT = Language("typescript", "*.tgz", ".mjs", "node")


def install_tools(language: Language, work: Path) -> bool:
    """Installs what the packages and their listings depend on, or reports a skip."""
    if language is PYTHON:
        commands = [[sys.executable, "-m", "venv", "venv"], ["venv/bin/pip", "install", HTTPX]]
    else:
        for name in (".npmrc", "package.json", "package-lock.json"):
            shutil.copy(HERE / name, work)
        commands = [["npm", "ci", "--ignore-scripts", "--prefer-offline"]]
    for command in commands:
        done = subprocess.run(command, cwd=work, capture_output=True, text=True)
        if done.returncode:
            print(done.stderr, file=sys.stderr)
            reason = f"compat: the {language.name} package: `{' '.join(command)}` failed"
            subprocess.check_call([str(ROOT / ".ci/skip"), reason])
            return False
    return True


class Package:
    """A package that is unpacked in a folder of its own, below the tools in `work`."""

    def __init__(self, language: Language, archives: Path, work: Path) -> None:
        self.language = language
        (self.archive,) = archives.glob(language.archive)
        self.place = work / f"{language.name}-{archives.name}"
        if language is PYTHON:
            with zipfile.ZipFile(self.archive) as wheel:
                wheel.extractall(self.place)
        else:
            to = self.place / "node_modules/copycat-client"
            to.mkdir(parents=True)
            subprocess.check_call(["tar", "xzf", str(self.archive), "--strip-components=1"], cwd=to)
            # The released package and the current one may need different major versions.
            wanted = json.loads((to / "package.json").read_text())["dependencies"]["undici"]
            major = wanted.lstrip("^").split(".")[0]
            (to.parent / "undici").symlink_to(work / f"node_modules/undici-{major}")

    def run(self, stem: Path, *arguments: str) -> str:
        """Runs a program beside the package, where it can import it. Returns its output."""
        program = shutil.copy(stem.with_suffix(self.language.suffix), self.place)
        ignored = ("COPYCAT_", "PYTHONOPTIMIZE", "PYTHONPATH", "PYTHONSAFEPATH")
        env = {name: value for name, value in os.environ.items() if not name.startswith(ignored)}
        command = [self.language.interpreter, str(program), *arguments]
        return subprocess.check_output(command, cwd=self.place, env=env, text=True, timeout=1800)

    def facts(self) -> set[Fact]:
        lines = (line.split("\t") for line in self.run(HERE / "names").splitlines())
        # The listings have " | " between their facts.
        return {(subject, fact.replace(" | ", "|")) for subject, fact in lines}


def build(work: Path) -> list[Package]:
    """Returns this tree's packages. Any that is missing has been reported as a skip."""
    built = work / "current"
    subprocess.check_call([str(ROOT / ".ci/packages"), str(built)], stdout=subprocess.DEVNULL)
    return [
        Package(language, built, work)
        for language in (PYTHON, TYPESCRIPT)
        if any(built.glob(language.archive)) and install_tools(language, work)
    ]
