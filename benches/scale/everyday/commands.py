"""The command lines of the three systems. Each operation starts a process."""

import json
import subprocess
from typing import IO

from testkit import ENVIRONMENT

from .systems import PASSWORD
from .way import Way, names


class Commands(Way):
    NAME = "command"

    def program(self) -> list[str]:
        raise NotImplementedError

    def start(self, *line: str) -> "subprocess.Popen[bytes]":
        return subprocess.Popen(
            [*self.program(), *line], cwd=self.system.path, env=ENVIRONMENT | self.environment(),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )

    def run(self, *line: str, given: str = "") -> bytes:
        with self.start(*line) as process:
            out, error = process.communicate(given.encode())
        assert process.returncode == 0, f"{line[0]}: {error!r}"
        return out

    def lock(self, name: str) -> None:
        self.run("lock", name, "--", "true")


class Watching(Commands):
    WATCH: tuple[str, ...] = ()
    lines: IO[bytes]

    def watch(self, key: str) -> None:
        process = self.enter_context(self.start("watch", key, *self.WATCH))
        self.callback(process.kill)
        assert process.stdout
        self.lines = process.stdout

    def event(self) -> None:
        assert self.lines.readline()


class CopycatCommands(Watching):
    WATCH = ("--values",)

    def program(self) -> list[str]:
        return [self.system.binary]

    def get(self, key: str) -> int:
        return len(self.run("get", key).rstrip())

    def put(self, key: str, value: str) -> None:
        self.run("put", key, "-", given=value)

    def txn(self, prefix: str, count: str, value: str) -> None:
        puts = [{"put": {"key": key, "value": value}} for key in names(prefix, count)]
        self.run("txn", "-", given=json.dumps({"then": puts}))

    def items(self, prefix: str) -> int:
        return self.run("list", prefix, "--values").count(prefix.encode())

    def delete(self, prefix: str) -> None:
        self.run("delete", "--prefix", prefix)

    def deploy(self, prefix: str, file: str) -> None:
        self.run("import", file, "--prefix", prefix, "--prune")

    def document(self, prefix: str) -> int:
        return self.run("export", "--prefix", prefix, "--format", "json").count(b'":')

    def history(self, key: str) -> int:
        return self.run("history", key, "--output", "json").count(b'"kind"')

    def undo(self, index: str) -> None:
        self.run("undo", index)

    def compact(self, index: str) -> None:
        self.run("compact", index)

    def export(self, prefix: str) -> int:
        return self.run("export", "-", "--prefix", prefix).count(b"\n")

    def restore(self, file: str) -> None:
        self.run("import", file)

    def backup(self) -> None:
        self.run("snapshot", "save", "backup", "--force")


class ConsulCommands(Commands):
    def program(self) -> list[str]:
        return ["consul"]

    def environment(self) -> dict[str, str]:
        address = {"CONSUL_HTTP_ADDR": self.system.urls[self.n]}
        return address | {"CONSUL_CACERT": self.system.ca, "CONSUL_HTTP_TOKEN": self.system.token}

    def get(self, key: str) -> int:
        return len(self.run("kv", "get", key).rstrip())

    def put(self, key: str, value: str) -> None:
        self.run("kv", "put", key, "-", given=value)

    def items(self, prefix: str) -> int:
        return self.run("kv", "get", "-recurse", prefix).count(prefix.encode())

    def delete(self, prefix: str) -> None:
        self.run("kv", "delete", "-recurse", prefix)

    def lock(self, name: str) -> None:
        self.run("lock", "-shell=false", name, "true")

    def export(self, prefix: str) -> int:
        return self.run("kv", "export", prefix).count(b'"key"')

    def backup(self) -> None:
        self.run("snapshot", "save", "backup")


class EtcdCommands(Watching):
    WATCH = ("--write-out=json",)

    def program(self) -> list[str]:
        secure = [f"--cacert={self.system.ca}", f"--user=root:{PASSWORD}"] if self.system.ca else []
        return ["etcdctl-3.5", f"--endpoints={self.system.http[self.n]}", *secure]

    def get(self, key: str) -> int:
        return len(self.run("get", key, "--print-value-only").rstrip())

    def put(self, key: str, value: str) -> None:
        self.run("put", key, given=value)

    def txn(self, prefix: str, count: str, value: str) -> None:
        puts = "".join(f"put {key} {value}\n" for key in names(prefix, count))
        self.run("txn", given=f"\n{puts}\n\n")

    def items(self, prefix: str) -> int:
        return self.run("get", "--prefix", prefix).count(prefix.encode())

    def delete(self, prefix: str) -> None:
        self.run("del", "--prefix", prefix)

    def export(self, prefix: str) -> int:
        return self.run("get", "--prefix", prefix, "--write-out=json").count(b'"key"')

    def backup(self) -> None:
        self.run("snapshot", "save", "backup")
