"""Lists the subcommands, arguments, variables and configuration keys of the program."""

import re
import subprocess
import tempfile
from pathlib import Path

from facts import Facts

# The help omits these, so the program is asked whether it accepts them.
HIDDEN = ["put --if-absent", "put --if-match=1", "delete --if-match=1"]
CONNECTION = re.compile(r"^Connection options.*\n(?:.+\n)+", re.MULTILINE)


def ask(program: Path, words: list[str]) -> str:
    """Returns what the program prints without any settings, or nothing if it fails."""
    with tempfile.TemporaryDirectory() as work:
        Path(work, "copycat.toml").touch()
        done = subprocess.run(
            [program, *words], cwd=work, env={}, capture_output=True, text=True, check=False
        )
    return "" if done.returncode else done.stdout


def argument(place: str, text: str) -> Facts:
    for kind, value in re.findall(r"\[(env|default): ([^\s\]]+?)=?\]", text):
        yield place, f"{kind} {value}"
    for values in re.findall(r"\[possible values: (.*?)\]", text):
        yield from ((place, f"value {value}") for value in values.split(", "))


def server_help(program: Path) -> str:
    """Returns the long help of `server`, which alone has all options, in the form of `-h`."""

    def in_one_line(values: re.Match[str]) -> str:
        names = re.findall(r"^ +- ([\w-]+)", values[0], re.MULTILINE)
        return f" [possible values: {', '.join(names)}]"

    text = ask(program, ["server", "--help"])
    return re.sub(r"\n\n +Possible values:(?:\n +- .*)+", in_one_line, text)


def whole_help(program: Path, words: list[str]) -> str:
    """Returns a command's help, with the options for which it refers to another's."""
    text = server_help(program) if words == ["server"] else ask(program, [*words, "-h"])
    if not words:
        return CONNECTION.sub("", text)
    if "other connection options" in text:
        text += "\n" + CONNECTION.findall(ask(program, ["-h"]))[0]
    if "tuning options" in text:
        keys = re.findall(r"^#?([\w-]+) =", ask(program, [*words, "--print-config"]), re.MULTILINE)
        left_out = set(keys) - set(re.findall(r"^ +--([\w-]+)", text, re.MULTILINE))
        for entry in re.split(r"\n(?! {8})", server_help(program)):
            if (found := re.match(r" +--([\w-]+)", entry)) and found[1] in left_out:
                text += "\n" + entry
    return text


def command(program: Path, words: list[str]) -> Facts:
    name, text = " ".join(["copycat", *words]), whole_help(program, words)
    usage = re.findall(r"^Usage: (.*)", text, re.MULTILINE)[0]
    yield name, "command"
    # Of a group such as `<--a|--b>`, only one is required.
    yield from ((name, f"requires {flag}") for flag in re.findall(r" (--\w[\w-]*)", usage))
    if usage.endswith("<COMMAND>"):
        yield name, "requires a subcommand"
    # This includes the variables that the command sets for a job.
    yield from ((name, f"variable {it}") for it in re.findall(r"(?<!env: )COPYCAT_\w+", text))
    position = 0
    for entry in re.split(r"\n(?! {8})", text):
        if found := re.match(r"  (?:(-\w), |    )(--[\w-]+)( <|\[=| \[)?", entry):
            for flag in filter(None, found.group(1, 2)):
                if found[3]:
                    yield f"{name} {flag}", "with a value"
                if found[3] != " <":
                    yield f"{name} {flag}", "alone"
            yield from argument(f"{name} {found[2]}", entry)
        elif found := re.match(r"  ([<\[])[A-Z]\S*", entry):
            position += 1
            place = f"{name} argument {position}"
            yield place, "once"
            if found[0].endswith("..."):
                yield place, "repeated"
            if found[1] == "<":
                yield name, f"requires argument {position}"
            yield from argument(place, entry)
    if "--print-config" in re.findall(r"^ +(--\S+)", text, re.MULTILINE):
        settings = ask(program, [*words, "--print-config"])
        for key in re.findall(r"^#?([\w-]+) =", settings, re.MULTILINE):
            yield f"{name} --{key}", "configuration key"
    listed = "".join(re.findall(r"^[\w ]*[Cc]ommands:\n((?:.+\n)+)", text, re.MULTILINE))
    for word in re.findall(r"^  (?!help\b)(\S+)", listed, re.MULTILINE):
        yield from command(program, [*words, word])


def facts(program: Path) -> Facts:
    yield from command(program, [])
    for line in HIDDEN:
        if ask(program, [*line.split(), "-h"]):
            flag, _, value = line.partition("=")
            yield f"copycat {flag}", "with a value" if value else "alone"
