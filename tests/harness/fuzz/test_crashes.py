"""The whole command ``fuzz`` on servers that crash. A script stands for client-go, and a file for a server's log."""

import asyncio
import contextlib
import json
import sys
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.cluster.tikv.clients.client_go.fuzz.interpreter import Interpreters
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.fuzz import command, crashes, search, session, watched
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.reports.terminal import pace
from tests.support.programs import program_of
from tests.support.searches import fuzz_text
from tests.support.virtual_clock import VirtualClock

# A delete crashes the server, and then never returns. The "address of PD" is the file that records the crash.
CLIENT = """
import json, sys
for line in sys.stdin:
    steps = json.loads(line)["steps"]
    if any(step["call"] == "delete" for step in steps):
        open(sys.argv[-1], "w").close()
        sys.stdin.read()
    print(json.dumps([{"status": "ok", "began": 1, "ended": 2}] * (len(steps) + 1)), flush=True)
"""
PANIC = ServerExit(1, "kv1", 1, "crash", ["[FATAL] no deletes"])
CHANGED = 'log.format is unset instead of "json"'
PROGRAMS = [program_of("1 put a"), program_of("1 put a; 2 put c; 2 delete c"), program_of("1 put c")]


class CrashingCluster:
    run = staticmethod(asyncio.run)
    is_up = False

    def __init__(self, log):
        self.pd_addresses = (str(log),)

    async def start(self, *_):
        self.is_up = True

    async def stop(self):
        self.is_up = False

    async def find_exits(self, _origin_ns):
        return [PANIC] if await asyncio.to_thread(Path(self.pd_addresses[0]).exists) else []

    async def save_logs(self, _folder):
        pass

    def describe(self):
        return {"overridden_settings": [CHANGED]}


@pytest.fixture
def clusters(tmp_path, monkeypatch):
    made = []

    def make(_spec):
        assert not any(cluster.is_up for cluster in made)
        made.append(CrashingCluster(tmp_path / f"crash-{len(made)}"))
        return made[-1]

    client = tmp_path / "client"
    client.write_text(f"#!{sys.executable} -S{CLIENT}")
    client.chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(session, "make_cluster", make)
    monkeypatch.setattr(session, "build_program", lambda _: client)
    monkeypatch.setattr(command, "announce_notes", lambda _: None)
    monkeypatch.setattr("quorumquake.cluster.tikv.clients.client_go.fuzz.lanes.go_environment", lambda _: None)
    monkeypatch.setattr(session.FuzzSession, "_choose_steps", lambda *_: asyncio.sleep(0))
    monkeypatch.setattr(session, "resolve_left_locks", lambda *_: asyncio.sleep(0, []))
    monkeypatch.setattr(session, "marking_keys", lambda *_: contextlib.nullcontext())
    monkeypatch.setattr(search, "draw_programs", lambda *_: PROGRAMS)
    monkeypatch.setattr(crashes, "_EXIT_S", 0)
    monkeypatch.setattr(watched, "_POLL_EVERY_S", 0.01)
    return made


@pytest.mark.long
def test_a_crash_is_shrunk_on_new_clusters_and_a_known_one_is_not_valid(clusters, tmp_path):
    result = command.run_fuzz(None, {"concurrency": 2})
    assert result.overridden_settings == [CHANGED]
    (finding,) = result.findings
    assert (finding.signature, finding.shown) == ("server-crash in program by TiKV [delete]", crashes.REPETITIONS)
    assert result.exit_code == ExitCode.ANOMALY
    assert "no deletes" in fuzz_text(result)
    assert len(json.loads(Path(finding.folder, "program.json").read_text())["steps"]) == 1
    assert not any(cluster.is_up for cluster in clusters)

    entry = Path(finding.folder, "known.toml").read_text().replace('link = ""', 'link = "x"')
    (tmp_path / "known.toml").write_text(entry.replace('""', "2999-01-01"))
    result = command.run_fuzz(None, {"concurrency": 2, "known": "known.toml"})
    assert (result.exit_code, "known crash" in result.headline) == (ExitCode.UNKNOWN, True)


@pytest.mark.long
@pytest.mark.parametrize(("text", "is_accepted"), [("no deletes", True), ("no puts", False)])
def test_a_crash_that_is_accepted_by_its_panic_needs_no_further_cluster(clusters, text, is_accepted):
    entry = KnownAnomaly("server-crash", text, "x", "2999-01-01")
    result = command.run_fuzz(None, {"concurrency": 2}, [entry])
    assert (len(clusters) == 1) == is_accepted
    assert result.exit_code == (ExitCode.UNKNOWN if is_accepted else ExitCode.ANOMALY)


@pytest.mark.parametrize("cluster", ["pd://pd.invalid:2379", "docker:kept"])
def test_a_cluster_that_stays_is_not_crashed_again(clusters, cluster):
    result = command.run_fuzz(None, {"concurrency": 1, "cluster": cluster})
    assert (result.exit_code, result.findings, len(clusters)) == (ExitCode.ANOMALY, [], 1)


@pytest.mark.parametrize(("is_round", "drawn", "judged"), [(True, 2, 1), (False, 4, 3)])
def test_a_round_starts_no_program_after_its_limit_and_counts_all_that_began(
    clusters, monkeypatch, virtual_clock, *, is_round, drawn, judged
):
    ask = Interpreters._ask

    async def fail_late_at_second(self, lane, program):
        if program != PROGRAMS[2]:
            return await ask(self, lane, program)
        virtual_clock.sleep(1e6)
        return "an error"

    monkeypatch.setattr(Interpreters, "_ask", fail_late_at_second)
    monkeypatch.setattr(search, "draw_programs", lambda *_: [PROGRAMS[index] for index in (0, 2, 0, 0)])
    result = command.run_fuzz(None, {"concurrency": 1}, is_round=is_round)
    assert (result.drawn, result.judged) == (drawn, judged)


@pytest.mark.long
def test_without_a_terminal_progress_waits_for_its_time_but_a_crash_and_a_finding_do_not(clusters, monkeypatch, capsys):
    monkeypatch.setattr(pace, "machine_clock", VirtualClock())
    command.run_fuzz(None, {"concurrency": 2})
    began, crashed, found = capsys.readouterr().err.splitlines()
    assert (began.split()[0], "kv1" in crashed, found.split()[0]) == ("fuzzing", True, "found:")


@pytest.mark.parametrize("typed", [{}, {"details": True}])
def test_only_details_print_the_cluster(clusters, tmp_path, capsys, typed):
    (tmp_path / "program.json").write_bytes(msgspec.json.encode(PROGRAMS[0]))
    command.fuzz(tmp_path / "program.json", {"concurrency": 1, **typed}, None)
    assert ("\ncluster: " in capsys.readouterr().out) == bool(typed)


@pytest.mark.long
def test_a_program_with_another_panic_does_not_explain_a_crash(clusters, monkeypatch):
    other, find = ServerExit(1, "kv1", 1, "crash", ["[FATAL] no puts"]), CrashingCluster.find_exits

    async def find_another_later(self, origin_ns):
        return [PANIC if self is clusters[0] else other for _ in await find(self, origin_ns)]

    monkeypatch.setattr(CrashingCluster, "find_exits", find_another_later)
    result = command.run_fuzz(None, {"concurrency": 2})
    assert (result.findings, len(result.loose_crashes()), result.exit_code) == ([], 1, ExitCode.ANOMALY)


def test_an_interruption_keeps_the_program_that_has_crashed():
    ran, crash = [], watched.Breakdown(PANIC)
    finding = crashes.find_culprit(PROGRAMS[1:], lambda program: ran.append(program) or crash, lambda: bool(ran))
    assert ran == [finding.trace.program] == [PROGRAMS[1]]
    assert finding.partly_shrunk


@pytest.mark.parametrize(("shrink_s", "steps", "repeated"), [(0, 3, 0), (1000, 1, crashes.REPETITIONS)])
def test_the_time_for_shrinking_begins_when_a_suspect_has_crashed(virtual_clock, shrink_s, steps, repeated):
    def breakdown_of(program):
        virtual_clock.sleep(10)
        return watched.Breakdown(PANIC) if "delete" in program.kinds else None

    finding = crashes.find_culprit(PROGRAMS, breakdown_of, lambda: False, shrink_s=shrink_s)
    assert (len(finding.trace.program.steps), finding.repeated) == (steps, repeated)
    assert finding.partly_shrunk == (not repeated)


def test_the_search_for_the_program_of_a_crash_ends_after_its_time(virtual_clock):
    tried = []

    def survive(program):
        tried.append(program)
        virtual_clock.sleep(crashes.SHRINK_S / 2)

    assert crashes.find_culprit(PROGRAMS, survive, lambda: False) is None
    assert tried == PROGRAMS[:2]


def test_the_record_has_the_proof_of_calm(clusters, monkeypatch, tmp_path):
    async def confirm(traces, *_):
        return {0: replace(traces[0], is_calm=True), 1: traces[1]}

    monkeypatch.setattr(session, "confirm_lost_locks", confirm)
    (tmp_path / "program.json").write_bytes(msgspec.json.encode(PROGRAMS[0]))
    result = command.run_fuzz(tmp_path / "program.json", {"concurrency": 1})
    lines = Path(result.folder, "programs.jsonl").read_text().splitlines()
    assert [json.loads(line).get("is_calm", False) for line in lines] == [False] * search.REPETITIONS + [True]
