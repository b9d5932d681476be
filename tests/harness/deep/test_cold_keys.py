"""The cold keys of deep runs. Only Docker has them, so a subclass brings them to the simulated cluster."""

import contextlib
import json

import pytest

from quorumquake.checkers.deep.cold_keys import ABSENT, CHANGED, DAMAGED, NAME, ColdKeyLedger, steps_of
from quorumquake.cluster.api import LOGICAL_BITS
from quorumquake.cluster.api.errors import LostValue, Unavailable
from quorumquake.cluster.api.layer import Layer
from quorumquake.cluster.api.store import ReplicaRead
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import COLD_KEYS, INFO, NEMESIS, Op
from quorumquake.harness.deep import cold_keys
from quorumquake.harness.deep.cold_keys import CHANGES, KEYS, ColdKeys, ColdStore, value_of, version_of
from quorumquake.harness.features import catalogue
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run

DOCKER = {"cluster": "docker", "client": "client-go"}


class Sound(Layer):
    """Adds to a simulated client what only client-go can do."""

    async def compact(self):
        return 1

    async def read_replica(self, replica, keys, ts):
        values = await (await self.inner.snapshot(ts)).batch_get(keys)
        return ReplicaRead(values, dict.fromkeys(keys, f"store{replica}"))


class ForgetsDeletions(Sound):
    """The last replica returns what it has once had."""

    had = None

    async def read_replica(self, replica, keys, ts):
        read = await super().read_replica(replica, keys, ts)
        self.had = (self.had or {}) | read.values
        return ReplicaRead(self.had, read.stores) if replica == 2 else read


class LosesValues(Sound):
    async def read_replica(self, replica, keys, ts):
        raise LostValue("DefaultNotFound")


class BelowSafePoint(Sound):
    """PD's time jumps during each read of a replica, and garbage collection takes all that it would see."""

    ahead = 0

    async def current_timestamp(self):
        ahead, self.ahead = self.ahead, 0
        return await self.inner.current_timestamp() + ahead

    async def read_replica(self, replica, keys, ts):
        self.ahead = 10_000 << LOGICAL_BITS
        return ReplicaRead({}, {})


class Unreachable(Sound):
    async def current_timestamp(self):
        raise Unavailable


class Simulated(ColdKeys):
    layer = Sound

    @staticmethod
    def applies(spec):
        return True

    @contextlib.asynccontextmanager
    async def during_run(self):
        self._store = ColdStore(self.layer(self.run.cluster.store("cold")))
        yield


@pytest.fixture
def run_with(tmp_path, monkeypatch):
    def carry_out(layer, workload="bank", **options):
        monkeypatch.setattr(Simulated, "layer", layer)
        options = {"seed": 1, "nemesis": "none", "time_limit": 20, "rate": 10, "deep": True, **options}
        return run(plan_run(make_spec(workload, out=str(tmp_path), **options)))

    monkeypatch.setattr(cold_keys, "FIRST_BALLAST", (5,))
    place = catalogue.FEATURES.index(ColdKeys)
    catalogue.FEATURES[place] = Simulated
    yield carry_out
    catalogue.FEATURES[place] = ColdKeys


def verdicts(finished):
    return [verdict.valid for verdict in finished.results.verdicts if verdict.checker == NAME]


def found(*steps):
    """Check steps on key 0: ``put`` or ``delete``, with ``?`` after an error, or the version that a read returns."""
    ledger, findings = ColdKeyLedger(), []
    for number, step in enumerate(steps, 1):
        is_read = isinstance(step, int)
        value = {"id": number, "do": "scan"} if is_read else {"id": number, "do": step.rstrip("?"), "keys": [0]}
        op = Op(2 * number, 0, NEMESIS, INFO, COLD_KEYS, value)
        done = op.replace(value={**value, "ts": 1, **({"versions": [step]} if is_read else {})})
        findings += ledger.observe(op) + ledger.observe(op.replace(error="timeout") if "?" in str(step) else done)
    return len(findings)


@pytest.mark.parametrize(
    ("steps", "anomalies"),
    [
        (("put", 1, "put", 3, "delete", ABSENT), 0),
        (("put", "delete?", 1, ABSENT), 0),
        (("put", "put?", "delete?", 1, 2, ABSENT), 0),
        (("put?", ABSENT, 1), 0),
        (("put", "lock", "rollback", "rollback?", 1), 0),
        (("put", "delete", 1, 1), 1),
        (("put", "put", 1), 1),
        (("put", ABSENT), 1),
        (("put", DAMAGED), 1),
        (("put", "put?", ABSENT), 1),
        (("put?", "put", 1), 1),
        (("put", "rollback?", 2), 1),
        (("put", "lock", ABSENT), 1),
    ],
    ids=str,
)
def test_a_read_may_return_the_last_successful_write_or_a_later_one_with_an_error(steps, anomalies):
    assert found(*steps) == anomalies


def test_a_value_names_its_step_unless_it_is_damaged_or_belongs_to_another_key():
    assert [version_of(3, value_of(3, step)) for step in range(1, 7)] == list(range(1, 7))
    assert {version_of(3, wrong) for wrong in (b"", b"x", value_of(3, 7)[:-1], value_of(8, 7))} == {DAMAGED}


@pytest.mark.usefixtures("assumed_engine")
def test_only_a_deep_run_in_docker_has_cold_keys():
    specs = [make_spec("bank", **options) for options in ({**DOCKER, "deep": True}, DOCKER, {"deep": True})]
    assert [ColdKeys.applies(spec) for spec in specs] == [True, False, False]


def test_a_workload_without_transactions_has_none(run_with):
    finished = run_with(Sound, "tso", time_limit=2)
    assert (steps_of(finished.history), verdicts(finished)) == ([], [])


@pytest.mark.long
def test_each_kind_of_step_succeeds_and_is_no_fault(run_with):
    finished = run_with(Sound)
    steps = steps_of(finished.history)
    assert (finished.code, verdicts(finished), faults_of(finished.history)) == (ExitCode.VALID, [True], [])
    assert [op.error for op in steps if op.error] == []
    assert {op.value["do"] for op in steps} == {*CHANGES, "ballast", "get", "scan", "compact"}
    last = steps[-1]
    assert last.is_final
    assert 0 < last.value["versions"].count(ABSENT) < KEYS / 4


@pytest.mark.parametrize(
    ("ts", "version", "missed"),
    [(9, ABSENT, []), (10, ABSENT, [1]), (29, 1, []), (29, 2, []), (30, 2, [3]), (30, 3, []), (30, DAMAGED, [3])],
)
def test_a_read_of_the_lone_key_must_see_what_had_committed_at_its_timestamp(ts, version, missed):
    def step(number, do, **done):
        return ledger.observe(Op(number, 0, NEMESIS, INFO, COLD_KEYS, {"id": number, "do": do, **done}))

    ledger = ColdKeyLedger()
    step(1, "one-phase-put", ts=5, commit_ts=10)
    step(2, "one-phase-put")  # its outcome is unknown
    step(3, "one-phase-put", ts=25, commit_ts=30)
    assert [ops[0] for _, ops, *_ in step(4, "safe-ts-get", ts=ts, version=version)] == missed


@pytest.mark.long
def test_faults_cause_no_false_alarm(run_with):
    finished = run_with(Sound, nemesis="partition,kill,pause,clock", time_limit=90, rate=3)
    assert any(op.error for op in steps_of(finished.history))
    assert verdicts(finished) == [True]


@pytest.mark.long
@pytest.mark.parametrize("options", [{}, {"epoch_size": 60}], ids=str)
def test_a_deleted_key_that_comes_back_on_one_replica_is_found(run_with, options):
    finished = run_with(ForgetsDeletions, **options)
    assert finished.folder.is_long == bool(options)
    assert finished.results.anomaly_names() == [CHANGED]
    assert all(word in finished.results.anomalies()[0].explanation for word in ("store2", "deleted"))
    assert CHANGED in finished.folder.report.read_text()
    assert invoke(["check", str(finished.folder.path)]) == finished.code == ExitCode.ANOMALY
    assert json.loads(finished.folder.results.read_text())["valid"] is False


@pytest.mark.long
def test_fail_fast_ends_the_run_at_a_lost_value(run_with):
    finished = run_with(LosesValues, fail_fast=True, time_limit=600)
    assert (finished.code, finished.results.anomaly_names()) == (ExitCode.ANOMALY, [CHANGED])
    assert "lost" in steps_of(finished.history)[-1].value


@pytest.mark.long
def test_a_read_that_the_safe_point_may_have_passed_proves_nothing(run_with):
    finished = run_with(BelowSafePoint, time_limit=5)
    assert {op.error_word for op in steps_of(finished.history) if op.error} == {"too-old"}
    assert verdicts(finished) == [True]


@pytest.mark.long
def test_steps_that_never_get_through_leave_only_a_warning(run_with):
    finished = run_with(Unreachable)
    assert finished.code == ExitCode.VALID
    assert any("cold keys" in warning for warning in finished.results.warnings)
