"""All servers are killed at once. The automatic backups give the newest state, and a past one."""

import json
import math
import signal
import threading
import time
from bisect import bisect_left
from contextlib import suppress
from datetime import datetime, timezone
from http.client import HTTPException
from itertools import accumulate, chain, count

import checks
from backup import Backup
from journal import Call
from report import say
from testkit import eventually

TARGET, PREFIX, TEAM = "saved", "last/", "team/"
# The seconds of writes before the kill. The workload's own must reach the target in that time.
SECONDS = 8


def cut_at(index, records):
    """Returns a state's cut. The puts with known versions show between which times it existed."""
    puts = [(checks.version_of(it), it) for it in records[Call] if checks.version_of(it)]
    begin = max((it.begin for version, it in puts if version <= index), default=0)
    end = min((it.end for version, it in puts if version > index), default=math.inf)
    return checks.Cut(index, begin, end)


class Disaster(Backup):
    def save(self):
        super().save()
        self.take_back()

    def take_back(self):
        """Returns one team's keys to a moment of the backups, while the workload goes on."""
        cluster, good = self.cluster, {f"{TEAM}{n}": f"good {n}" for n in range(500)}
        cluster.load(good)
        index = max(it["version"] for it in cluster.page(f"prefix={TEAM}&limit=1000")["items"])

        def is_saved():
            files = (cluster.path / TARGET).glob("*.piece")
            return any(int(it.name.split("-")[2]) >= index for it in files)

        eventually(is_saved, "the team's keys to be saved")
        # A state is dated when it is saved, and to a second.
        time.sleep(1)
        moment = datetime.now(timezone.utc).isoformat()
        time.sleep(1)
        cluster.load({f"{TEAM}{n}": "bad" for n in range(250, 750)})
        begin = time.time()
        cluster.command(f"undo --prefix {TEAM} --to {moment} --from-backup {TARGET}")
        say(f"took {TEAM} back from the backups in {time.time() - begin:.1f} s")
        assert cluster.values(TEAM) == good, f"{TEAM} is not as it was"
        cluster.command(f"delete --prefix {TEAM}")

    def delays(self, records):
        """Returns the seconds from each put's reply until the target had it."""
        files = (self.cluster.path / TARGET).glob("*.piece")
        pieces = sorted((int(it.name.split("-")[2]), it.stat().st_ctime) for it in files)
        firsts = list(accumulate((at for _, at in reversed(pieces)), min))[::-1]
        for call in records[Call]:
            if version := checks.version_of(call):
                yield firsts[bisect_left(pieces, (version, 0))] - call.end

    def write_and_kill(self):
        """Returns the times of the replies to numbered puts, and the time of the kill."""
        cluster, replies = self.cluster, []

        def write():
            with suppress(OSError, HTTPException, AssertionError):
                for n in count():
                    assert "version" in cluster.call(f"PUT kv/{PREFIX}{n:07}", 0, str(n))
                    replies.append(time.time())

        (writer := threading.Thread(target=write)).start()
        time.sleep(SECONDS)
        assert writer.is_alive(), "the last writer has failed"
        for process in cluster.processes.values():
            process.send_signal(signal.SIGKILL)
            cluster.killed.add(process)
        killed = time.time()
        writer.join()
        return replies, killed

    def restored(self, records, workload, mistake, *line):
        state = self.cluster.restore(*line)
        saved = checks.as_of(records, cut_at(state["index"], records)) if line[1:] else records
        for kind, evidence in chain(workload.verify_restored(saved), mistake.verify()):
            yield f"{kind} in the state of {state['time']}", evidence
        return state

    def verify(self, records, workload, mistake):
        replies, killed = self.write_and_kill()
        say("killed all servers")
        delays = sorted(self.delays(records))
        median, longest = delays[len(delays) // 2], delays[-1]
        say(f"a put reached the backups in {median:.1f} s, and in at most {longest:.1f} s")
        newest = json.loads(self.cluster.command(f"snapshot verify {TARGET} --output json"))["file"]

        yield from self.restored(records, workload, mistake, TARGET)
        kept = sorted(self.cluster.contents(PREFIX, 0).values(), key=int)
        if not kept or kept != [str(n) for n in range(len(kept))]:
            yield "lost write", f"the {len(kept)} last puts that were restored are not the first"
        first_lost = replies[len(kept)] if len(kept) < len(replies) else killed
        say(f"the restore lost the last {killed - first_lost:.1f} s of writes")

        moment = datetime.fromtimestamp(mistake.began, timezone.utc).isoformat()
        state = yield from self.restored(records, workload, mistake, newest, "--at", moment)
        yield from checks.freshness(records, checks.Cut(state["index"], mistake.began - 30, 0))
        if state["index"] >= mistake.index:
            yield "wrong moment", f"index {state['index']} is after the mistake"
        yield from super().verify(records, workload, mistake)
