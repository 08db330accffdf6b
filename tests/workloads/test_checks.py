"""Each check passes a right history, and fails the wrong ones that it is there for."""

import tempfile
import unittest
from pathlib import Path

import checks
from journal import Alarm, Call, Departure, Event, FailedLoad, Hold, Journal, Mark, Seen, Watch
from kubernetes.api import Failed
from kubernetes.objects import FIRST_STAMP, SECRETS
from outage import Outage


def call(verb, value, result="", outcome="ok"):
    return Call("a", verb, "p/k", value, 10, 12, outcome, result)


def history(*records):
    return checks.grouped(records, type)


class Checks(unittest.TestCase):
    def finds(self, failures, *kinds):
        self.assertEqual([kind for kind, _ in failures], list(kinds))

    def test_puts(self):
        records = history(
            call("put", "old"), call("put", "new"),
            call("put", "maybe", outcome="unknown"), call("put", "no", outcome="not_applied"),
        )
        for value, *kinds in [
            ["new"], ["maybe"], ["old", "lost write"], ["no", "untruthful outcome", "lost write"]
        ]:
            self.finds(checks.puts(records, {"p/k": value}, {"p/k": "first"}), *kinds)
        self.finds(checks.puts(history(), {}, {"p/k": "first"}), "lost write")

    def test_counters(self):
        outcomes = ["ok", "applied", "unknown", "not_applied"]
        records = history(*(call("add", "1", "1", outcome) for outcome in outcomes))
        for value, *kinds in [["1", "lost write"], ["2"], ["3"], ["4", "repeated write"]]:
            self.finds(checks.counters(records, {"p/k": value}), *kinds)
        same_sum = history(call("add", "1", "1"), call("add", "1", "1"))
        self.finds(checks.counters(same_sum, {"p/k": "2"}), "lost write")

    def test_reads(self):
        self.finds(checks.reads(history(call("get", "x", "x"))))
        self.finds(checks.reads(history(call("get", "x", "y"))), "wrong read")
        self.finds(checks.reads(history(call("list", "200", "199"))), "wrong read")

    def test_values(self):
        for value, *kinds in [["x"], ["y", "wrong event"]]:
            self.finds(checks.values(history(call("put", "x", "4"), Seen("p/k", 4, value))), *kinds)

    def test_replicas(self):
        self.finds(checks.replicas([{"k": "x"}, {"k": "x"}]))
        self.finds(checks.replicas([{"k": "x"}, {"k": "y"}]), "servers differ")

    def test_undone(self):
        self.finds(checks.undone({"k": "x"}, {"k": "x"}, 0))
        for state in ({}, {"k": "y"}, {"k": "x", "other": "x"}):
            self.finds(checks.undone(state, {"k": "x"}, 0), "wrong undo")

    def test_a_backup_has_the_puts_up_to_its_index(self):
        records = history(*(call("put", version, version) for version in "456"))
        saved = checks.as_of(records, checks.Cut(5, 11, 13))
        for value, *kinds in [
            ["4", "lost write"], ["5"], ["6", "untruthful outcome", "lost write"]
        ]:
            self.finds(checks.puts(saved, {"p/k": value}, {}), *kinds)

    def test_a_backup_has_other_writes_by_their_time(self):
        for begin, sums in [(8, [0]), (11, [0, 1]), (13, [1])]:
            saved = checks.as_of(history(call("add", "1")), checks.Cut(5, begin, begin + 1))
            passing = [n for n in range(3) if not any(checks.counters(saved, {"p/k": n}))]
            self.assertEqual(passing, sums)

    def test_a_job_in_a_backup_is_queued_or_finished(self):
        records, done = history(call("push", "digest")), {"done/1": "digest", "runs/1": "1"}
        self.finds(checks.jobs(records, {}, ["digest"]))
        self.finds(checks.jobs(records, done, ["digest"]), "repeated job")

    def test_freshness(self):
        records = history(call("put", "x", "5"))
        self.finds(checks.freshness(records, checks.Cut(5, 13, 14)))
        self.finds(checks.freshness(records, checks.Cut(4, 13, 14)), "stale backup")
        self.finds(checks.freshness(records, checks.Cut(4, 11, 14)), "idle client")

    def test_events(self):
        def seeing(versions, *more):
            puts = [call("put", "x", "1"), call("put", "y", "2"), *more]
            events = [Event("w", "p/k", version) for version in versions]
            return checks.events(history(Watch("w", "p/"), Watch("other", "q/"), *puts, *events))

        self.finds(seeing([1, 2]))
        self.finds(seeing([1]), "lost event")
        self.finds(seeing([1, 2, 2]), "repeated event")
        self.finds(seeing([2, 1]), "event out of order")
        self.finds(seeing([1, 2, 3]), "repeated write")
        self.finds(seeing([1, 2, 3], call("put", "z")))
        self.finds(seeing([1, 2], call("put", "z")), "lost event")
        self.finds(seeing([1, 2], call("put", "z", outcome="unknown")))
        self.finds(seeing([1, 2, 3], call("put", "z", outcome="unknown")))
        self.finds(seeing([1, 2, 3], call("put", "z", outcome="not_applied")), "repeated write")
        self.finds(seeing([1, 2, 3], Departure("p/k")))
        self.finds(seeing([1, 2], Departure("p/k")), "lost event")
        self.finds(seeing([1, 2, 3, 4], Departure("p/k")), "repeated write")

    def test_leases(self):
        for stored, *kinds in [["a"], ["", "lease expired"], ["ab", "key outlived its lease"]]:
            self.finds(checks.leases(set(stored), renewed={"a"}, ended={"b"}), *kinds)

    def test_watch_caches(self):
        metric = 'apiserver_watch_cache_initializations_total{group="",resource="pods"}'
        self.finds(checks.watch_caches(f"{metric} 1"))
        self.finds(checks.watch_caches(f"{metric} 2"), "watch ended")
        self.finds(checks.watch_caches(""), "idle client")

    def test_a_damaged_object_is_a_lost_write(self):
        whole = (FIRST_STAMP + SECRETS.payload("k")).encode()
        for stored, *kinds in [[whole], [whole[:-1], "lost write"], [whole[1:], "lost write"]]:
            state = {"k": SECRETS.stamp("k", stored)}
            self.finds(checks.puts(history(), state, {"k": FIRST_STAMP}), *kinds)

    def test_jobs(self):
        once = {"done/1": "digest", "runs/1": "1"}
        for outcome, state, *kinds in [
            ["ok", once], ["unknown", once], ["unknown", {}],
            ["ok", {}, "lost job"],
            ["ok", once | {"runs/1": "2"}, "repeated job"],
            ["ok", once | {"done/2": "digest", "runs/2": "1"}, "repeated job"],
            ["ok", once | {"done/1": "other"}, "lost job", "damaged job"],
            ["not_applied", once, "untruthful outcome"],
        ]:
            self.finds(checks.jobs(history(call("push", "digest", "1", outcome)), state), *kinds)

    def test_holders(self):
        enter, leave = Hold("a", "enter", "l", 5), Hold("a", "leave", "l", 5)
        other = Hold("b", "enter", "l", 6)
        self.finds(checks.holders(history(enter, leave, other)))
        self.finds(checks.holders(history(enter, other, leave)), "two holders")
        self.finds(checks.holders(history(enter, leave, enter)), "stale fencing token")

    def test_errors(self):
        records = history(call("put", "x"), call("put", "y", outcome="unknown"))
        self.finds(checks.errors(records, [Outage("kill", ["a:1"], 11, 11.1)]))
        for kind, begin in [("pause", 9), ("kill", 13), ("stop", 11)]:
            outage = Outage(kind, ["a:1"], begin, begin + 0.1)
            self.finds(checks.errors(records, [outage]), "client error")

    def test_errors_of_etcd_clients(self):
        broken = Failed("500 error reading from server: EOF").server
        answered = Failed("500 etcdserver: request timed out").server
        for server, kind, begin, over, *kinds in [
            ["a:1", "pause", 5, 25], ["a:1", "kill", 11, 11], [broken, "kill", 11, 11],
            [answered, "pause", 5, 11],
            ["a:2", "pause", 5, 25, "client error"], ["a:2", "kill", 11, 11, "client error"],
            ["a:1", "pause", 5, 9, "client error"], ["a:1", "stop", 11, 11, "client error"],
            [answered, "pause", 5, 25, "client error"], [answered, "kill", 11, 11, "client error"],
            [broken, "kill", 9, 9, "client error"],
        ]:
            records = history(call("put", "x", outcome="unknown")._replace(server=server))
            self.finds(checks.errors(records, [Outage(kind, ["a:1"], begin, begin, over)]), *kinds)

    def test_errors_of_forwarded_writes(self):
        lost = call("put", "x", "possibly due to previous leader failure", "unknown")
        records = history(lost._replace(server="a:2"))
        error = "client error"
        for kind, at, *kinds in [["kill", 11], ["kill", 9, error], ["pause", 11, error]]:
            self.finds(checks.errors(records, [Outage(kind, ["a:1"], at, at, at)]), *kinds)

    def test_loads(self):
        error = "dashboard error"
        for server, at, origin, is_replaced, *kinds in [
            ["a:1", 15, "", False], ["a:2", 15, "a:1", True],
            ["a:1", 5, "", False, error], ["a:1", 21, "", False, error],
            ["a:2", 15, "", True, error], ["a:2", 15, "a:1", False, error],
            ["a:2", 21, "a:1", True, error],
        ]:
            records = history(FailedLoad(f"https://{server}/v1/kv", at, at + 1, "failed", origin))
            outage = Outage("kill", ["a:1"], 10, 10, 10, 20, is_replaced)
            self.finds(checks.loads(records, [outage]), *kinds)

    def test_strays(self):
        for verb, outcome, key, *kinds in [
            ["put", "ok", "p/k"], ["add", "unknown", "p/k"], ["put", "ok", "loaded"],
            ["put", "ok", "other", "stray key"], ["get", "ok", "p/k", "stray key"],
            ["put", "not_applied", "p/k", "stray key"],
        ]:
            records = history(call(verb, "1", outcome=outcome))
            self.finds(checks.strays(records, {key}, lambda it: it == "loaded"), *kinds)

    def test_alarms(self):
        for kind in ("lease expired", "watch ended"):
            self.finds(checks.alarms(history(Alarm("a", kind, ""))), kind)

    def test_exits(self):
        self.finds(checks.exits("server", {1: None}))
        self.finds(checks.exits("server", {1: None, 2: 0}), "server exited")

    def test_activity(self):
        records = history(call("put", "x"), call("add", "1", "", "unknown"), Mark("a", "killed"))
        self.finds(checks.activity(records, {"a": "put killed"}))
        self.finds(checks.activity(records, {"a": "add"}), "idle client")

    def test_the_journal_waits_for_the_end_of_a_line(self):
        with tempfile.TemporaryDirectory() as directory:
            journal = Journal(Path(directory))
            for rest, versions in [("", [1]), ("3\n", [1, 23])]:
                journal.path.write_text(f"Event\tw\tk\t1\nEvent\tw\tk\t2{rest}")
                self.assertEqual([it.version for it in journal.read()[Event]], versions)


if __name__ == "__main__":
    unittest.main()
