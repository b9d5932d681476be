"""What the faults of disks mean for servers that end by themselves."""

import asyncio

import pytest

from quorumquake.checkers.known import accept
from quorumquake.checkers.run.server_exits import ServerExits
from quorumquake.cluster.hosts.exits import ExitFinder, OrderedStops, ServerEvent, explain_exit
from quorumquake.cluster.tikv.profile import TikvProfile
from quorumquake.harness.check.known_file import general_text, read_known
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.damaged_files import FILES, line_on_damage
from quorumquake.harness.history.history import History
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.results import Results

TIME = "[2026/08/22 10:00:02.000 +00:00]"
ROUTINE = f'{TIME} [INFO] [db.rs:1] ["verifying the checksum of a file"]'
MANIFEST = (
    f'{TIME} [FATAL] [main.go:282] ["run server failed"] '
    "[error=\"[PD:leveldb:ErrLevelDBOpen]leveldb: manifest corrupted (field 'comparer'): missing\"]"
)
NO_QUORUM = f'{TIME} [FATAL] [main.go:282] ["run server failed"] [error="context deadline exceeded"]'
NO_SPACE = f'{TIME} [ERROR] [db.rs:7] ["cannot append"] [err="No space left on device (os error 28)"]'


def panic(message):
    return f'{TIME} [FATAL] [lib.rs:563] ["{message}"] [backtrace="0: pd_client::checksum"] [location=a.rs:1]'


FULL = panic("raft log: IO error: No space left on device")
HANGS = panic("fail-fast: TiKV self-killed due to disk unavailability")
DEFECT = panic("applied index 9 is above the last index 5")


def fatal(message):
    return f'{TIME} [FATAL] [server.rs:1077] ["{message}"] [thread_id=1]'


LOST_LOG = fatal("failed to start raft_server: Other([region 2] 3 validate state fail: entry at 9 doesn't exist)")
DASHBOARD = f'{TIME} [FATAL] [service.go:46] ["Failed to initialize database"] [error="database or disk is full"]'


def ended(*log, at_s=15, code=1, node="kv1", **fields):
    cause, lines = explain_exit(code, [ROUTINE, *log], TikvProfile(None))
    return ServerExit(at_s * SECOND, node, code, cause, lines, **{"restarted": 40 * SECOND, **fields})


def failing(*log, **fields):
    return ended(*log, **{"at_s": 21, "failed_starts": 3, "restarted": None, **fields})


def judged(kind, *exits, verified=True, healed=True):
    """The verdict after a fault of kv1 from 10 s to 20 s."""
    done = {"id": 1, "targets": ["kv1"], "evidence": {"verified": verified}}
    steps = [(10, "start", {"id": 1}), (11, "start", done), (19, "stop", {"id": 1}), (20, "stop", done)]
    ops = [Op(0, at * SECOND, NEMESIS, INFO, f"{verb}-{kind}", value) for at, verb, value in steps]
    return ServerExits(exits).check(History.from_ops(ops if healed else ops[:2], PlainEncoder()), CheckContext())


@pytest.mark.parametrize(
    ("kind", "exit_", "valid"),
    [
        ("disk-full", ended(FULL), True),
        ("disk-full", ended(DASHBOARD), True),
        ("disk-full", ended("panic: database or disk is full", "\t/src/dashboard/model.go:12", code=2), True),
        ("kill", ended(DASHBOARD), "unknown"),
        ("disk-full", ended(NO_SPACE, *[ROUTINE] * 20, DEFECT), False),
        ("disk-full", ended(HANGS), True),
        ("disk-stall", ended(HANGS, at_s=21), True),  # it could end only after the thaw
        ("disk-full", ended(DEFECT), False),
        ("disk-stall", ended(DEFECT), False),
        ("power-loss", ended(DEFECT, at_s=25), False),
        ("disk-stall", ended(FULL), "unknown"),
        ("disk-full", ended(FULL, node="kv2"), "unknown"),
        ("disk-full", ended(FULL, at_s=9), "unknown"),
        ("disk-full", ended(FULL, at_s=35), "unknown"),
        ("disk-full", ended(FULL, restarted=None), "unknown"),
        ("disk-full", ended(code=137), "unknown"),
        ("kill", ended(HANGS), "unknown"),
    ],
)
def test_an_exit_is_excused_only_by_a_fault_of_its_disk_that_its_log_names(kind, exit_, valid):
    verdict = judged(kind, exit_)
    assert verdict.valid == valid
    assert exit_.describe() in verdict.note


@pytest.mark.parametrize(
    ("kind", "exit_", "valid"),
    [
        ("power-loss", failing(MANIFEST, ROUTINE), False),
        ("disk-full", failing(DEFECT), False),
        ("power-loss", failing(MANIFEST, restarted=30 * SECOND), True),
        ("power-loss", failing(MANIFEST, failed_starts=1), "unknown"),
        ("power-loss", failing(MANIFEST, node="kv2"), "unknown"),
        ("power-loss", failing(NO_QUORUM), "unknown"),
        ("power-loss", failing(panic("failed to get timestamp from PD")), "unknown"),
        ("power-loss", failing(DEFECT, at_s=5), "unknown"),  # it failed before
        ("power-loss", failing(LOST_LOG), False),
        ("power-loss", failing(fatal("words that no release has logged yet")), False),
        ("power-loss", failing(fatal("[PD:etcd:ErrStartEtcd]wal: file not found")), False),
        ("power-loss", failing("panic: page 2 already freed", "\t/src/github.com/tikv/pd/db.go:12", code=2), False),
        ("power-loss", failing(), False),
        ("power-loss", failing(LOST_LOG, at_s=5), "unknown"),
        ("power-loss", failing(LOST_LOG, code=137), "unknown"),
        ("power-loss", failing(code=0), "unknown"),
        ("power-loss", failing(fatal("failed to start raft_server: Pd(Grpc(RpcFailure))")), "unknown"),
        ("power-loss", failing(fatal("failed to start server: BindFail")), "unknown"),
        ("power-loss", failing(fatal("lock /data failed, maybe another instance is using it")), "unknown"),
        ("power-loss", failing(fatal("failed to create kv engine: Permission denied")), "unknown"),
        ("power-loss", failing(fatal("unknown configuration options: a.b")), "unknown"),
        ("power-loss", failing("memory allocation of 8 bytes failed", ROUTINE, code=134), "unknown"),
        ("power-loss", failing("thread 'main' panicked at a.rs:1:", "no leader", code=101), "unknown"),
        ("disk-full", failing(at_s=15, last_attempt=18 * SECOND), "unknown"),  # its last start met the full disk
        ("disk-full", failing(LOST_LOG, at_s=15), "unknown"),  # an older run, which does not say when that was
        ("disk-full", failing(at_s=15, last_attempt=19 * SECOND + 1), False),
        ("disk-full", failing(FULL), "unknown"),
        ("kill", failing(MANIFEST), "unknown"),
    ],
)
def test_a_server_that_cannot_start_is_an_anomaly_only_if_its_own_data_is_the_reason(kind, exit_, valid):
    verdict = judged(kind, exit_)
    assert verdict.valid == valid
    assert verdict.counts == ({"unreadable-data": 1} if valid is False else {})


@pytest.mark.parametrize("fault", [{"verified": False}, {"healed": False}])
def test_the_fault_must_be_verified_and_healed(fault):
    assert judged("power-loss", failing(MANIFEST), **fault).valid == "unknown"


def test_a_new_release_that_refuses_sound_data_has_lost_nothing():
    done = {"id": 1, "targets": ["kv1"], "evidence": {"verified": True}}
    steps = [(f, value) for f in ("start-power-loss", "stop-power-loss", "upgrade") for value in ({"id": 1}, done)]
    ops = [Op(0, at * SECOND, NEMESIS, INFO, f, value) for at, (f, value) in enumerate(steps)]
    checker = ServerExits([failing(LOST_LOG)])
    assert checker.check(History.from_ops(ops[:4], PlainEncoder()), CheckContext()).valid is False
    assert checker.check(History.from_ops(ops, PlainEncoder()), CheckContext()).valid == "unknown"


@pytest.mark.parametrize("kind", ["disk-full", "kill"])
def test_a_full_disk_is_unexpected_unless_a_fault_filled_it(kind):
    assert ("no fault" in judged(kind, ended(FULL)).note) == (kind == "kill")


def test_a_disk_that_fills_by_itself_makes_the_run_unknown_but_hides_no_other_panic():
    full = ServerExit(14 * SECOND, "kv1", 0, "full", ["3 of 8192 MB are free"])
    for exits in ([], [ended(FULL)], [ended(panic("IO error: Input/output error"))], [failing(MANIFEST)]):
        verdict = judged("power-loss", full, *exits)
        assert verdict.valid == "unknown"
        assert "kv1 was full at 14.0 s" in verdict.note
    assert judged("power-loss", full, ended(DEFECT)).valid is False


def test_no_server_has_to_survive_a_full_disk_below_its_image():
    full = ServerExit(14 * SECOND, "kv1", 0, "full", ["3 MB are left for kv1.img"], machine_is_full=True)
    assert judged("power-loss", full, ended(DEFECT)).valid == "unknown"
    assert judged("power-loss", full, ended(DEFECT, node="kv2")).valid is False


def test_the_drafted_entry_accepts_this_damage_and_no_other():
    (anomaly,) = judged("power-loss", failing(MANIFEST)).anomalies
    assert "manifest corrupted" in anomaly.explanation
    known = [KnownAnomaly(anomaly.name, general_text(anomaly), "https://example.com/1", "2099-12-31")]

    def accepted(*exits):
        return accept(Results(verdicts=[judged("power-loss", *exits)], stage="judged"), known).valid

    assert accepted(failing(MANIFEST, at_s=22, failed_starts=9)) is True
    assert accepted(failing(DEFECT)) is False
    assert accepted(failing(MANIFEST), failing(NO_QUORUM, node="kv2")) == "unknown"


def test_an_entry_for_every_failed_start_is_refused(tmp_path):
    file = tmp_path / "known.toml"
    file.write_text('[[known]]\nanomaly = "unreadable-data"\ntext = "gave up 3 times"\nlink = "x"\nuntil = 2099-12-31')
    with pytest.raises(UsageError, match="would cover every such anomaly"):
        read_known(file)


def watched(*logs):
    """A watch after starts of one server that each ended with this last line, when its etcd had served."""
    events = []
    for number, line in enumerate(logs):
        log = f'{TIME} [INFO] ["ready to serve client requests"]\n{line}'.encode()
        events += [
            ServerEvent(2 * number + at, "pd1", code, lambda *_, log=log: log) for at, code in ((1, None), (2, 1))
        ]
    watch = ExitFinder(lambda *_: events, OrderedStops(), TikvProfile(None))
    asyncio.run(watch.look())
    return watch


def test_the_failed_starts_of_pd_are_one_entry_that_keeps_the_damage():
    watch = watched(NO_QUORUM, MANIFEST, NO_QUORUM)
    (entry,) = watch.found(0)
    assert (entry.failing, entry.failed_starts, entry.reason, entry.last_attempt) == (True, 3, MANIFEST, 5)
    assert watch.given_up() == {"pd1"}


def test_the_start_of_a_replacement_is_no_recovery_of_the_old_server():
    mended, replaced = watched(MANIFEST), watched(MANIFEST)
    replaced.note_replacement("pd1")
    mended.note_replacement("pd2")
    for watch in (mended, replaced):
        watch.note_service("pd1")
    mended.note_replacement("pd1")
    assert mended.found(0)[0].describe_end() == "; it started at 0.0 s"
    assert replaced.found(0)[0].describe_end() == "; an empty server took its place at 0.0 s"


@pytest.mark.parametrize(("line", "again"), [(FULL, {"pd1"}), (HANGS, {"pd1"}), (ROUTINE, set())])
def test_a_server_that_ended_because_of_its_disk_is_started_again(line, again):
    assert watched(line).given_up() == again


@pytest.mark.parametrize(("line", "starts", "again"), [(LOST_LOG, 3, True), (LOST_LOG, 9, False), (NO_QUORUM, 9, True)])
def test_a_server_whose_starts_are_in_vain_is_started_less_often(line, starts, again, monkeypatch):
    watch = watched(*[line.replace("[server.rs", "run server failed [server.rs")] * starts)
    monkeypatch.setattr("time.time_ns", lambda: 2 * SECOND)
    assert bool(watch.given_up()) == again


def test_a_failed_start_whose_log_lacks_its_last_line_does_not_hide_the_cause():
    (entry,) = watched(NO_QUORUM, f'{TIME} [INFO] ["run server failed soon"]').found(0)
    assert (entry.failed_starts, entry.reason, entry.is_hopeless) == (2, NO_QUORUM, False)


@pytest.mark.parametrize(
    ("cause", "is_named"),
    [("Corruption: block checksum mismatch", True), ("No such file: 000382.sst", True), ("", False)],
)
def test_a_long_panic_keeps_the_words_that_name_the_damage(cause, is_named):
    words = ended(panic(f"failed to ingest ssts {'A7' * 500}: {cause}")).last_words
    assert bool(line_on_damage(words, {FILES: [{"path": "db/000382.sst"}]})) == is_named
