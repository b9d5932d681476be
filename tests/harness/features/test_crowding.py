"""A crowded machine makes the verdicts unknown that rest on time, and no others."""

import threading
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from quorumquake.checkers.crowding import doubt_timed
from quorumquake.harness.check.merge import Merger
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.explore.rounds.deep_run import summarise_run
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.summary import code_of_search, why_blind
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.features.crowding import Crowding
from quorumquake.harness.gate.limits import GateLimit, limited
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records import crowding
from quorumquake.harness.records.crowding import MACHINE, Sample, watching_machine
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.plan import spec_of
from quorumquake.harness.system.machine_load import Counters
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.checkers.stalls.test_stalls import HISTORY
from tests.harness.features.alone import unjoined

SATURATED = Sample(0, 5, idle=0)
STALL = Anomaly("stalled-region", [], "region 4 did not serve", start_ns=100 * SECOND, end_ns=160 * SECOND)
SLOW = Anomaly("slow-recovery", [], "no operation had succeeded")


def samples(start_s, end_s):
    """Return five minutes of a saturated machine, with other programs between these times."""
    return [replace(SATURATED, time=at * SECOND, foreign=0.5 * (start_s < at <= end_s)) for at in range(5, 300, 5)]


def invalid(*anomalies):
    return Verdict("progress", valid=False, anomalies=list(anomalies), counts={each.name: 1 for each in anomalies})


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({}, ""),
        ({"foreign": 0.2}, ""),
        ({"foreign": 0.5}, "other programs took 50%"),
        ({"foreign": 0.5, "idle": 0.4}, ""),
        ({"stolen": 0.3, "idle": 0.4}, "the hypervisor"),
        ({"memory_stall": 0.5, "write_ms": 900}, ""),
        ({"jobs": 2, "cores_per_job": 4}, ""),
        ({"jobs": 2, "cores_per_job": 4, "memory_stall": 0.5}, "waited for memory"),
        ({"jobs": 2, "cores_per_job": 4, "write_ms": 900}, "the shared disk"),
        ({"jobs": 2, "cores_per_job": 1}, "needed more cores"),
        ({"jobs": 3, "cores_per_job": 0.67, "idle": 0.5}, ""),
    ],
)
def test_the_own_load_of_a_run_is_no_crowding(changes, words):
    found = replace(SATURATED, **changes).crowding()
    assert words in found if words else not found


@pytest.mark.parametrize(
    ("anomaly", "crowded", "valid"),
    [
        (STALL, (0, 80), False),
        (STALL, (180, 300), False),
        (STALL, (120, 130), False),
        (STALL, (120, 150), "unknown"),
        (SLOW, (0, 0), False),
        (SLOW, (120, 125), "unknown"),
        *((replace(STALL, name=name), (0, 300), False) for name in ("lost-update", "server-crash", "diverged-records")),
    ],
)
def test_only_crowding_during_a_stall_makes_it_unknown(anomaly, crowded, valid):
    verdict = doubt_timed(invalid(anomaly), samples(*crowded))
    assert verdict.valid == valid
    assert ("crowded" in verdict.note) == (valid == "unknown")


def test_a_stall_on_a_calm_machine_and_wrong_data_stand_beside_an_excused_stall():
    later = replace(STALL, start_ns=220 * SECOND, end_ns=280 * SECOND)
    assert doubt_timed(invalid(STALL, later), samples(0, 170)).valid is False
    mixed = doubt_timed(invalid(STALL, replace(STALL, name="diverged-records")), samples(0, 300))
    assert (mixed.valid, mixed.counts) == (False, {"diverged-records": 1})
    assert doubt_timed(invalid(STALL), []).valid is False


def amended(folder):
    feature = unjoined(Crowding, spec_of("bank", {"cluster": "docker", "nemesis": ()}, {}))
    results = Results(valid=False, exit_code=ExitCode.ANOMALY, verdicts=[invalid(STALL)])
    return feature.amend(results, SimpleNamespace(folder=folder))


def test_a_missing_or_damaged_record_excuses_nothing(tmp_path):
    folder = RunFolder(tmp_path)
    assert amended(folder).valid is False
    MACHINE.append(folder, samples(0, 300))
    assert (amended(folder).valid, amended(folder).exit_code) == ("unknown", ExitCode.UNKNOWN)
    MACHINE.path(folder).write_bytes(MACHINE.path(folder).read_bytes() + b"rubbish\n")
    assert amended(folder).valid is False
    assert "damaged" in amended(folder).warnings[0]


def test_a_long_run_keeps_the_crowding_of_its_parts():
    merger = Merger(Results())
    for epoch, part in enumerate((Results(crowding="others"), Results())):
        merger.add(part, epoch)
    assert merger.results(is_final=True).crowding == "others"


def test_valid_rounds_do_not_outvote_a_doubted_stall(tmp_path):
    MACHINE.append(RunFolder(tmp_path), samples(0, 300))
    recipe = Recipe("bank", 1, sort="guided")
    finished = SimpleNamespace(results=amended(RunFolder(tmp_path)), history=HISTORY, code=ExitCode.UNKNOWN)
    doubted = summarise_run(RoundOrder(1, recipe, 90, {}), finished)
    tally = RoundsTally(1, None, {}, rounds=[doubted, *[Round(2, recipe, ExitCode.VALID)] * 20])
    assert code_of_search(tally) == ExitCode.UNKNOWN
    assert "stalled-region on a crowded machine" in why_blind(tally)[0]
    doubted.doubted, doubted.only_fell_short = [], True  # it is unknown for another reason
    assert code_of_search(tally) == ExitCode.VALID


@pytest.mark.parametrize(("p99", "code"), [(0.1, ExitCode.VALID), (0.3, ExitCode.UNKNOWN)])
def test_a_limit_of_a_gate_can_hold_on_a_crowded_machine_but_not_break(p99, code):
    outcome = RunOutcome(ExitCode.VALID, "", "", "", measures={"p99": p99}, crowding="others")
    assert limited(outcome, [GateLimit.read("p99 < 200ms")]).code == code


def test_the_watch_adds_readings_up_and_skips_those_that_are_lost(monkeypatch):
    readings = iter([Counters(300, 0, 0, 300, 3.0), None, Counters(200, 50, 100, -50, 2.0)])
    monkeypatch.delenv(crowding.OFF)
    monkeypatch.setattr(crowding, "_READ_S", 0.001)
    monkeypatch.setattr(crowding.LoadMeter, "read", lambda _: next(readings, None))
    taken, has_one = [], threading.Event()
    with watching_machine(lambda sample: (taken.append(sample), has_one.set())):
        assert has_one.wait(60)
    assert [replace(each, time=0) for each in taken] == [Sample(0, 5, idle=0.1, foreign=0.5, stolen=0.2)]
