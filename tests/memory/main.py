"""Sends the costliest requests of each operation to a full server with 256 MiB.

Many callers send each at once, half of them read nothing, and watchers follow all keys. The server
must answer or refuse, run on, and grow by little more than it has reserved.

    main.py PROGRAM [TEXT]    only the shapes whose description has TEXT
"""

import re
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import replace
from http.client import HTTPResponse
from pathlib import Path
from threading import Event, Thread

from server import BROKEN, MIB, Peak, Server
from shapes import GROUPS, STREAM, encoded
from testkit import eventually

ETCD_METHODS = Path(__file__).parents[2] / "src/etcd/services/methods.rs"
CALLERS = {True: 40, False: 4}
# The seconds for which callers wait and read. Those that have no response by then hang up.
PATIENCE = 1.5
# Work that runs one at a time reserves nothing: a parser, or the entry that is being applied.
ONE_AT_A_TIME = 72 * MIB


def watch(server, over, *request, **more):
    while not over.wait(0.2):
        with suppress(*BROKEN), server.send(*request, **more) as link:
            link.settimeout(0.5)
            while not over.is_set():
                with suppress(TimeoutError):
                    if not link.recv(MIB):
                        break


def call(server, shape, is_slow, links):
    """Returns the status of one caller's response."""
    request = shape.line, shape.body, shape.header, shape.is_etcd
    try:
        link = links.enter_context(server.send(*request, buffer=4096 if is_slow else None))
        if is_slow:
            return None
        link.settimeout(PATIENCE)
        end = time.monotonic() + PATIENCE
        (response := HTTPResponse(link)).begin()
        with response, suppress(*BROKEN):
            while time.monotonic() < end and response.read1(MIB):
                pass
        return response.status
    except BROKEN:
        return "gone"


def alone(server, shape):
    """Returns the status of the request when it has the server to itself."""
    settled = time.monotonic() + 3

    def answered():
        server.resident()  # This fails if it has exited.
        with server.send(shape.line, shape.body, shape.header, shape.is_etcd) as link:
            (response := HTTPResponse(link)).begin()
            response.close()
            # The etcd port has one code for "not now" and for "never at this size".
            is_final = shape.is_etcd and response.status == 429 and time.monotonic() > settled
            return (is_final or response.status not in (429, 503, 504)) and response.status

    return eventually(answered, f"an answer to {shape.line}", 120)


def check(server, shape):
    with Peak(server.resident, 0.005) as resident, Peak(server.reserved, 0.05) as reserved:
        status = alone(server, shape)
        with ExitStack() as links, ThreadPoolExecutor(CALLERS[shape.is_costly]) as pool:
            roles = [n % 2 == 1 for n in range(CALLERS[shape.is_costly])]
            statuses = pool.map(lambda is_slow: call(server, shape, is_slow, links), roles)
            statuses = Counter(filter(None, statuses))
        # This waits for the work that the callers have left behind.
        alone(server, replace(shape, line="GET /v1/kv/first", body=b"", header="", is_etcd=False))
    before, growth, allowed = (n // MIB for n in (resident.first, resident.growth, reserved.growth))
    print(f"{status} {dict(statuses)}: {growth} MiB more than {before}, {allowed} reserved")
    assert 500 not in {status, *statuses}, server.log()[-1000:]
    return resident.growth <= reserved.growth + ONE_AT_A_TIME


def operations(server):
    """Returns the operations of the HTTP API, and the gRPC methods of the etcd port."""
    paths = server.ask("GET /openapi.json")["paths"]
    listed = {f"{method.upper()} {path}" for path, item in paths.items() for method in item}
    methods = set(re.findall(r'^    \w+ "/[\w.]+/(\w+)"', ETCD_METHODS.read_text(), re.MULTILINE))
    assert "Range" in methods and "GET /v1/kv" in listed
    return listed | methods


def run(server, only):
    server.fill()
    lacking, too_costly = operations(server), []
    for shape in (shape for group in GROUPS for shape in group(server)):
        lacking.discard(shape.operation)
        description = f"{shape.line} {str(shape.body)[:50]}"
        if only in description:
            print(time.strftime("%X"), description, end=" ")
            if not check(server, shape):
                too_costly.append(description)
    assert not lacking, f"these operations have no shapes in shapes.py: {sorted(lacking)}"
    assert not too_costly, f"these took far more than they reserved: {too_costly}"


with Server(sys.argv[1]) as small:
    done, everything = Event(), {"key": encoded("\0"), "range_end": encoded("\0")}
    requests = [
        ("GET /v1/changes?prefix=&values=true", b"", STREAM),
        ("POST /v3/watch", {"create_request": everything}, "", True),
    ]
    watchers = [Thread(target=watch, args=(small, done, *request)) for request in requests]
    for watcher in watchers:
        watcher.start()
    try:
        run(small, " ".join(sys.argv[2:]))
    except BaseException:
        print(small.log()[-2000:])
        raise
    finally:
        done.set()
