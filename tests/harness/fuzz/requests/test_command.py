"""The command ``fuzz --requests``: what it refuses, and how it goes on after a crash or a hang."""

import asyncio
import contextlib
import json
import time
from functools import partial
from pathlib import Path

import msgspec
import pytest

from quorumquake.cluster.request_model.store import ModelStore
from quorumquake.cluster.tikv.clients.client_go.fuzz.sender import Abandoned
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.explore.rounds.one_round import run_round
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.fuzz import command, crashes, request_session, trial, watched
from quorumquake.harness.fuzz.requests import ahead, lanes
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.crowding import Sample
from quorumquake.harness.records.fuzz.requests import UNANSWERED
from quorumquake.reports.compare.lockstep import merge_searches
from tests.support.request_programs import drawn, program_of

BEGIN = {"who": 1, "call": "begin"}
PANIC = ServerExit(1, "kv1", 1, "crash", ["[FATAL] no heartbeats"])
PUT = "1 begin; 1 write a; 1 prewrite; 1 commit"
HANGING = f"{PUT}; 2 begin; 2 get b; 2 batch-get ab; 2 scan ab"
FATAL = "1 begin; 1 write ab long; 1 prewrite; 1 heartbeat; 1 commit"


class Cluster:
    """A cluster whose store crashes at a heartbeat. One that ``hangs`` answers nothing from a batch get on."""

    run = staticmethod(asyncio.run)
    is_up = has_crashed = has_hung = False

    def __init__(self, number, version):
        self.pd_addresses, self.number, self.version = (str(number),), number, version

    def hangs(self):
        return True

    async def start(self, *_):
        self.is_up = True

    async def stop(self):
        self.is_up = False

    async def find_exits(self, _origin_ns):
        return [PANIC] * self.has_crashed

    async def save_logs(self, _folder):
        pass

    def describe(self):
        return {}


class Sender:
    def __init__(self, cluster):
        self.cluster, self.stores = cluster, {}

    async def ask(self, lane, ask):
        await asyncio.sleep(0)  # lets the other lanes go on
        self.cluster.has_crashed |= ask.call == "KvTxnHeartBeat"
        if self.cluster.has_crashed:
            raise Abandoned("the store is away")
        self.cluster.has_hung |= ask.call == "KvBatchGet" and self.cluster.hangs()
        if self.cluster.has_hung:
            raise Abandoned(UNANSWERED)
        if ask.call == "begin":
            self.stores[lane] = ModelStore()
        return {"base_ms": 0} if ask.call in ("set", "begin", "resume") else self.stores[lane].answer(ask)

    def abort(self):
        pass

    async def close(self):
        pass


@pytest.fixture
def clusters(tmp_path, monkeypatch):
    made = []

    def make(spec):
        made.append(Cluster(len(made), spec.docker.version))
        return made[-1]

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(request_session, "make_cluster", make)
    monkeypatch.setattr(request_session, "build_program", lambda _: tmp_path / "client")
    monkeypatch.setattr(request_session._StillCluster, "start", watched.WatchedCluster.start)
    monkeypatch.setattr(request_session.RequestSession, "_choose_steps", lambda *_: asyncio.sleep(0))
    monkeypatch.setattr(lanes, "Sender", lambda words, *_: Sender(made[int(words[-1])]))
    monkeypatch.setattr(command, "announce_notes", lambda _: None)
    monkeypatch.setattr("quorumquake.cluster.tikv.clients.client_go.fuzz.lanes.go_environment", lambda _: None)
    monkeypatch.setattr(crashes, "_EXIT_S", 0)
    return made


@pytest.mark.long
def test_the_search_goes_on_after_a_crash_and_seeks_its_program_only_once(clusters, monkeypatch):
    crashed_at = []  # the number of clusters when each fatal batch was drawn

    def draw(*_, **__):
        crashed_at.append(len(clusters))
        return [program_of(PUT), program_of(PUT), program_of(FATAL)]

    monkeypatch.setattr(ahead.DrawsAhead, "draw", draw)
    monkeypatch.setattr(request_session.RequestSession, "_left_s", lambda _: 600 if len(crashed_at) < 3 else 0)
    result = command.run_fuzz(None, {"requests": True, "concurrency": 1})
    (finding,) = result.findings
    assert (finding.anomaly, len(finding.trace.program.steps)) == ("server-crash", 4)
    sent = [sent for outcome in finding.trace.outcomes for sent in outcome.sent]
    assert sent[-1].answer == {"error": "no answer"}
    assert f'"{sent[-1].call}"' in (Path(finding.folder) / "main.go").read_text().partition("Show(steps")[0]
    assert (result.exit_code, result.judged, len(result.crashes), result.failure) == (ExitCode.ANOMALY, 6, 1, "")
    assert crashed_at == [1, len(clusters) - 1, len(clusters)]
    assert not any(cluster.is_up for cluster in clusters)


@pytest.mark.long
def test_a_program_file_runs_on_both_builds(clusters, tmp_path):
    (tmp_path / "program.json").write_text(json.dumps({"steps": [BEGIN], "requests": True}))
    result = command.run_fuzz(tmp_path / "program.json", {"against": "v8.5.4", "concurrency": 1})
    assert (result.exit_code, result.against, len(clusters)) == (ExitCode.VALID, "v8.5.4", 2)
    assert not any(cluster.is_up for cluster in clusters)


def search(monkeypatch, text, batches, **options):
    """Search with batches that end with this program."""
    begun = []

    def draw(*_):
        begun.append(text)
        return [program_of(PUT), program_of(text)]

    monkeypatch.setattr(ahead.DrawsAhead, "draw", draw)
    monkeypatch.setattr(request_session.RequestSession, "_left_s", lambda _: 600 * (len(begun) < batches))
    return command.run_fuzz(None, {"requests": True, "concurrency": 1, **options})


@pytest.mark.long
@pytest.mark.parametrize(
    ("later", "code", "match"),
    [("0 raw-get b", ExitCode.VALID, "deleted-key-ttl"), ("0 raw-get b ttl", ExitCode.ANOMALY, "")],
)
def test_only_new_accepts_the_lifetime_of_a_deleted_key_and_no_later_mistake(clusters, monkeypatch, later, code, match):
    async def choose_steps(session, *_):
        session._result.versions = ["8.5.4"]

    right = ModelStore.answer
    monkeypatch.setattr(ModelStore, "answer", lambda store, ask: {} if "TTL" in ask.call else right(store, ask))
    monkeypatch.setattr(request_session.RequestSession, "_choose_steps", choose_steps)
    monkeypatch.setattr(request_session.RequestSearch, "explore", lambda self, _: self.record(0, self.run(batch), None))
    batch = [program_of(f"0 raw-delete a; 0 raw-get a ttl; {later}")]
    result = command.run_fuzz(None, {"requests": True, "concurrency": 1, "only-new": True})
    assert (result.exit_code, [finding.match for finding in result.findings]) == (code, [match])


@pytest.mark.long
@pytest.mark.parametrize(("text", "listed", "repeated"), [(FATAL, "", 0), (HANGING, "", 2), (FATAL, "server-crash", 2)])
def test_a_round_shrinks_no_breakdown_after_the_end_of_its_search(clusters, monkeypatch, text, listed, repeated):
    order = RoundOrder(1, Recipe("single requests", 1, sort="single-requests"), 60, {"concurrency": 1}, left_s=0)
    accepted = (KnownAnomaly(listed, "another panic", "https://example.org/1", "2099-01-01"),) if listed else ()
    results, run_fuzz = [], command.run_fuzz
    monkeypatch.setattr(trial, "run_fuzz", lambda *args, **more: results.append(run_fuzz(*args, **more)) or results[0])
    monkeypatch.setattr(ahead.DrawsAhead, "draw", lambda *_: [program_of(text)])
    monkeypatch.setattr(request_session.RequestSession, "_may_go_on", lambda _: False)
    assert run_round(msgspec.structs.replace(order, accepted=accepted)).ended.code == ExitCode.ANOMALY
    (finding,) = results[0].findings
    assert (finding.trace.program == program_of(text), finding.partly_shrunk) == (not listed, not listed)
    assert finding.repeated == repeated


@pytest.mark.long
def test_a_hang_is_shrunk_once_on_new_clusters_and_repeats_from_its_file(clusters, monkeypatch):
    result = search(monkeypatch, HANGING, batches=3)
    (finding,) = result.findings
    assert (finding.signature, finding.programs) == ("stuck-call in batch-get by TiKV [batch-get begin]", 1)
    assert (result.exit_code, result.judged, result.failure) == (ExitCode.ANOMALY, 3, "")
    again = command.run_fuzz(Path(finding.folder, "program.json"), {})  # the hang aborts nine other repetitions
    assert [finding.signature for finding in again.findings] == [finding.signature]
    assert not any(cluster.is_up for cluster in clusters)


@pytest.mark.long
@pytest.mark.parametrize(
    ("text", "ago_s", "code"),
    [(HANGING, 0, ExitCode.UNKNOWN), (HANGING, 600, ExitCode.ANOMALY), (FATAL, 0, ExitCode.ANOMALY)],
)
def test_only_present_crowding_excuses_a_hang_and_none_a_crash(clusters, monkeypatch, text, ago_s, code):
    def watching(add):
        add(Sample(time.time_ns() - ago_s * SECOND, 5, idle=0, foreign=0.5))
        return contextlib.nullcontext()

    monkeypatch.setattr("quorumquake.harness.fuzz.session.watching_machine", watching)
    result = search(monkeypatch, text, batches=1)
    assert (result.exit_code, "50%" in result.crowding) == (code, True)
    assert ("stuck-call on a crowded machine" in result.headline) == (code == ExitCode.UNKNOWN)


@pytest.mark.long
@pytest.mark.parametrize("slow_clusters", [1, 3])
def test_a_hang_that_does_not_always_repeat_is_neither_an_anomaly_nor_valid(clusters, monkeypatch, slow_clusters):
    monkeypatch.setattr(Cluster, "hangs", lambda self: self.number < slow_clusters)
    Path("program.json").write_bytes(msgspec.json.encode(program_of(HANGING)))
    result = command.run_fuzz(Path("program.json"), {"concurrency": 1})
    assert (result.findings, result.exit_code) == ([], ExitCode.ENVIRONMENT)


@pytest.mark.long
def test_the_search_goes_on_after_one_hang_without_a_program_but_not_after_two(clusters, monkeypatch):
    monkeypatch.setattr(Cluster, "hangs", lambda self: self.number % 2 == 0)  # every other cluster is for the trials
    result = search(monkeypatch, HANGING, batches=9)
    assert (result.findings, result.judged, result.exit_code) == ([], 2, ExitCode.ENVIRONMENT)


@pytest.mark.long
@pytest.mark.parametrize(("hanging", "blamed"), [(["old"], "A"), (["new"], "B"), (["old", "new"], "A and B")])
def test_a_hang_in_lockstep_blames_the_builds_that_hang(clusters, monkeypatch, hanging, blamed):
    monkeypatch.setattr(Cluster, "hangs", lambda self: self.version in hanging)
    result = search(monkeypatch, HANGING, batches=1, version="new", against="old")
    assert [(finding.broken_by, finding.is_worse) for finding in merge_searches([result]).findings] == [
        (blamed, blamed == "B")
    ]


@pytest.mark.long
def test_a_crash_of_both_builds_does_not_make_the_tested_one_worse(clusters, monkeypatch):
    (finding,) = merge_searches([search(monkeypatch, FATAL, batches=1, against="old")]).findings
    assert (finding.broken_by, finding.is_worse) == ("A and B", False)


@pytest.mark.long
@pytest.mark.parametrize(
    ("text", "broken", "code"),
    [(FATAL, ["old"], 0), (FATAL, ["new"], 1), (FATAL, ["old", "new"], 1), (HANGING, ["old"], 0)],
)
def test_a_round_only_reports_a_breakdown_of_the_base_alone(clusters, monkeypatch, text, broken, code):
    ask = Sender.ask

    async def ask_sound_build(self, lane, asked):
        if self.cluster.version in broken or asked.call != "KvTxnHeartBeat":
            return await ask(self, lane, asked)
        return self.stores[lane].answer(asked)

    monkeypatch.setattr(Sender, "ask", ask_sound_build)
    monkeypatch.setattr(Cluster, "hangs", lambda self: self.version in broken)
    monkeypatch.setattr(command, "run_fuzz", partial(command.run_fuzz, is_round=True))
    result = search(monkeypatch, text, batches=2, version="new", against="old")
    assert (result.exit_code, result.listed()[0].finding.only_reported) == (code, not code)


@pytest.mark.long
def test_a_continued_search_goes_on_shrinking_a_crash(clusters, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(request_session.RequestSession, "_time_to_shrink", lambda *_: 0)
        first = search(patch, FATAL, batches=1)
    (long,) = first.findings
    assert (long.partly_shrunk, long.trace.program) == (True, program_of(FATAL))
    monkeypatch.setattr(ahead.DrawsAhead, "draw", lambda *_: [program_of(PUT)])
    monkeypatch.setattr(request_session.RequestSession, "_may_go_on", lambda _: False)
    (short,) = command.run_fuzz(None, {"resume": first.folder}).findings
    assert (short.partly_shrunk, len(short.trace.program.steps)) == (False, 4)
    assert [str(folder) for folder in Path(first.folder).glob("finding-*")] == [short.folder]


@pytest.mark.long
def test_the_model_saves_most_clusters_for_the_crash_of_a_drawn_program(clusters, monkeypatch):
    monkeypatch.setattr(Cluster, "hangs", lambda _: False)
    program = next(
        program for program in map(drawn, range(1, 999, 3)) if "heartbeat" in program.kinds and program.steps[60:]
    )
    text = ";".join(f"{step.txn} {step.call} {step.keys} {step.mode} {step.of}" for step in program.steps)
    (finding,) = search(monkeypatch, text, batches=1).findings
    with_model = len(clusters)
    monkeypatch.setattr(crashes, "shortcuts", lambda _: ())
    search(monkeypatch, text, batches=1)
    assert finding.anomaly == "server-crash"
    assert len(finding.trace.program.steps) <= 4
    assert 2 * with_model <= len(clusters) - with_model


def refusal(capsys, *words):
    assert guarded(lambda: invoke(["fuzz", *words])) == ExitCode.USAGE
    return " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize(
    ("words", "hint"),
    [
        ("--changes fail", "--against"),
        ("--requests --changes fail", "--against"),
        ("--requests --cluster pd://127.0.0.1:1", "--cluster docker"),
        ("--against v8.5.4 --cluster docker:kept", "--cluster docker"),
        ("--requests --nemesis kill", "--nemesis"),
        ("--requests --extremes", "--extremes"),
        ("--requests --without prewrite", "prewrite"),
        ("--requests --without flashbak", "flashback"),
        ("--requests --with scan", "scan"),
        ("--against v8.5.4 --subnet 10.9.9.0/29", "too small"),
    ],
)
def test_options_that_do_not_fit_are_refused_before_a_cluster_starts(clusters, capsys, words, hint):
    assert hint in refusal(capsys, *words.split())
    assert not any(cluster.is_up for cluster in clusters)


@pytest.mark.parametrize(
    ("fields", "hint"),
    [
        ({"steps": [BEGIN | {"call": "begun"}]}, "did you mean 'begin'"),
        ({"steps": [BEGIN | {"how": "async pesimistic"}]}, "did you mean 'pessimistic'"),
        ({"steps": [BEGIN, {"who": 1, "call": "wake", "how": "lost"}]}, "step 2: wake takes no `how`"),
        ({"steps": [BEGIN | {"keys": "q"}]}, "'q'"),
        ({"steps": [BEGIN | {"keys": "ba"}]}, "`keys`"),
        ({"steps": [BEGIN | {"who": 0}]}, "`who`"),
        ({"steps": [BEGIN | {"call": "tick"}]}, "`who`"),
        ({"steps": [BEGIN | {"of": 301}]}, "`of`"),
        ({"steps": [BEGIN] * 401}, "401 steps"),
        ({"steps": [BEGIN], "pessimistic": [1]}, "`how`"),
    ],
)
def test_a_mistake_in_a_program_is_named(clusters, tmp_path, capsys, fields, hint):
    (tmp_path / "program.json").write_text(json.dumps(fields | {"requests": True}))
    assert hint in refusal(capsys, "program.json")


@pytest.mark.parametrize(
    ("fields", "words", "hint"), [({}, ["--requests"], "client-go"), ({"of": 1}, [], "`requests`")]
)
def test_a_program_of_client_go_has_no_single_requests(tmp_path, capsys, fields, words, hint):
    (tmp_path / "program.json").write_text(json.dumps({"steps": [{"who": 1, "call": "put", "keys": "a"} | fields]}))
    assert hint in refusal(capsys, str(tmp_path / "program.json"), *words)
