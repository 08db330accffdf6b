"""The time for which a server is out of service, and the failures that this explains."""

from dataclasses import dataclass
from math import inf
from urllib.parse import urlsplit

from journal import DISCONNECTED, UNNAMED, Call, FailedLoad

# The seconds that a gRPC client may take to notice a closed connection, on a busy machine.
NOTICE = 0.1


def overlaps(request: Call | FailedLoad, begin: float, end: float) -> bool:
    return request.begin <= end and begin <= request.end


@dataclass
class Outage:
    kind: str  # `stop`, `kill` or `pause`.
    addresses: list[str]
    begin: float  # The signal was sent between this time and the next.
    signalled: float
    over: float = inf  # The killed process was gone, or the paused one was about to resume.
    ready: float = inf
    is_replaced: bool = False

    def explains_call(self, call: Call) -> bool:
        if self.kind == "stop":
            return False
        if self.kind == "kill" and "previous leader failure" in call.result:
            # Another server had forwarded it to the killed leader.
            return overlaps(call, self.begin, self.over + NOTICE)
        if call.server in (*self.addresses, DISCONNECTED):
            # etcd's client sends writes to each server whose connection is open, and retries none.
            return overlaps(call, self.begin, self.over + NOTICE)
        if call.server == UNNAMED:
            # A killed server cannot answer, and a paused one only after it resumes.
            return self.kind == "pause" and overlaps(call, self.over, self.over)
        return not call.server and overlaps(call, self.begin, self.signalled)

    def explains_load(self, load: FailedLoad) -> bool:
        is_target = urlsplit(load.url).netloc in self.addresses
        # The other servers refuse a page while the server that it came from is not a member.
        is_origin = self.is_replaced and load.refused_origin in self.addresses
        return (is_target or is_origin) and overlaps(load, self.begin, self.ready)
