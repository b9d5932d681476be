"""A seed draws the trials that it drew in 61a251f0, so that users can repeat a search. The JSON keeps its fields."""

import hashlib

import msgspec
import pytest

from quorumquake.harness.explore.simulated.draw import RunSearch
from quorumquake.harness.fuzz.draw import draw_programs
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.selftest import soak
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.explore.rounds import RoundsFinding, RoundsSummary
from quorumquake.reports.explore.simulated import SearchFinding, SearchSummary
from quorumquake.reports.fuzz.result import FuzzFinding, FuzzResult
from quorumquake.reports.shrink.result import ShrinkResult


def digest(trials):
    return hashlib.sha256(msgspec.json.encode(trials)).hexdigest()[:12]


def simulated_runs(seed):
    search = RunSearch(make_spec("append", nemesis="all", seed=seed), frozenset(), set(), [])
    commands = []
    for number in range(150):
        spec = search.spec(number)
        commands.append(spec.command_line())
        search.merge(number, {f"state{spec.seed % 9}": spec.seed % 99})
    return commands


def programs(seed):
    return draw_programs(seed << 32, 5, ())


def soak_runs(first):
    searches = soak._searches()
    return [soak._draw(searches, number).command_line() for number in range(first, first + 20)]


@pytest.mark.parametrize(
    ("draw", "seed", "expected"),
    [
        (simulated_runs, 1, "1f410e4308c7"),
        (simulated_runs, 2, "d2633b22d28a"),
        (programs, 1, "12c121b8f5bd"),
        (programs, 2, "04772041a883"),
        (soak_runs, 0, "5842f0f83f0e"),
    ],
)
def test_a_seed_draws_the_same_trials(draw, seed, expected):
    assert digest(draw(seed)) == expected


RELEASED_FIELDS = {
    RunOutcome: "code folder headline summary anomalies faults measures took_s broken_limits known assumed "
    "info_errors reach missing left_out",
    SearchSummary: "workload seed runs verdicts operations unknown reached findings interrupted",
    SearchFinding: "name number code summary command report runs",
    RoundsSummary: "folder seed exit_code rounds verdicts testing_s overhead_s states reached faults untested "
    "findings known interrupted",
    RoundsFinding: "name code summary rounds shared scenario repeat report folders",
    FuzzResult: "cluster seed folder client_anomalies cluster_options headline exit_code findings known versions "
    "left_out drawn judged median_s took_s steps errors crashes failure interrupted warnings",
    FuzzFinding: "trace violation shown repeated found_s partly_shrunk programs anomaly signature folder known "
    "exit_code",
    ShrinkResult: "finding best tried other_findings scenario repeat exit_code schema_version",
    soak.CommitTally: "runs operations findings",
}


@pytest.mark.parametrize("printed", RELEASED_FIELDS)
def test_the_json_of_each_command_keeps_its_fields(printed):
    assert set(RELEASED_FIELDS[printed].split()) <= set(printed.__struct_encode_fields__)
