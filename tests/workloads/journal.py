"""The file to which all clients append what they did and saw.

A line has the name of a record and its fields, separated by tabs. Each is one write to a file in
append mode, so the lines of all processes have one order that needs no clock.
"""

import functools
import os
import sys
from collections import defaultdict
from typing import NamedTuple

FILE = "journal.log"
# kube-apiserver does not tell which server it asked, only whether the connection to it broke.
DISCONNECTED, UNNAMED = "disconnected", "unnamed"


class Call(NamedTuple):
    """A call of a client, with all of the client's own retries."""

    who: str
    verb: str  # The checks follow `put`, `add`, `push` and `get`. One caller puts each key.
    key: str
    value: str  # What was put or added, the digest of a job, or what a `get` or `list` must return.
    begin: float
    end: float
    outcome: str  # `ok`, or the error's: `applied`, `not_applied` or `unknown`.
    result: str  # The version, sum, key or value, if the client tells it; or the error.
    server: str = ""  # The address that an etcd client asked last. Other clients try all servers.


class FailedLoad(NamedTuple):
    """A request of the dashboard that got no response, or an error status."""

    url: str
    begin: float
    end: float
    error: str
    refused_origin: str  # The page's own address, if the error is one of CORS.


class Watch(NamedTuple):
    """A watcher that must see every put with this prefix, which ends with the key's last slash."""

    who: str
    prefix: str


class Event(NamedTuple):
    who: str
    key: str
    version: int


class Seen(NamedTuple):
    """The value of an event, for watchers that ask for values."""

    key: str
    version: int
    value: str


class Departure(NamedTuple):
    """A client no longer renews this key's lease. The key must go, and its watchers see that."""

    key: str


class Hold(NamedTuple):
    """A client has got a lock or a job (`enter`), or is about to give it up (`leave`)."""

    who: str
    step: str
    name: str
    token: int  # The fencing token. Jobs have 0.


class Alarm(NamedTuple):
    """A failure that a client sees by itself, and that no fault excuses."""

    who: str
    check: str
    detail: str


class Mark(NamedTuple):
    """A client is `ready`, `done`, `killed` or `reconnected`."""

    who: str
    what: str


KINDS = {
    it.__name__: it for it in (Call, FailedLoad, Watch, Event, Seen, Departure, Hold, Alarm, Mark)
}


@functools.cache
def descriptor():
    return os.open(FILE, os.O_WRONLY | os.O_APPEND)


def encode(record):
    fields = (" ".join(str(field).split()) for field in record)
    return ("\t".join([type(record).__name__, *fields]) + "\n").encode()


def note(record):
    os.write(descriptor(), encode(record))


class Journal:
    def __init__(self, directory):
        self.path, self.offset, self.records = directory / FILE, 0, defaultdict(list)
        self.path.touch()

    def add(self, record):
        with open(self.path, "ab", buffering=0) as file:
            file.write(encode(record))

    def read(self):
        """Returns all records so far, as a list for each kind."""
        with open(self.path, "rb") as lines:
            lines.seek(self.offset)
            for line in lines:
                if not line.endswith(b"\n"):
                    break
                self.offset += len(line)
                name, *fields = map(sys.intern, line[:-1].decode(errors="replace").split("\t"))
                kind = KINDS[name]
                typed = zip(kind.__annotations__.values(), fields, strict=True)
                self.records[kind].append(kind(*(parse(field) for parse, field in typed)))
        return self.records
