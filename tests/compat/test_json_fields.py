"""Users' scripts read the JSON of the commands, so it keeps its fields."""

import pytest

from quorumquake.harness.selftest import soak
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.explore.rounds import RoundsFinding, RoundsSummary
from quorumquake.reports.explore.simulated import SearchFinding, SearchSummary
from quorumquake.reports.fuzz.result import FuzzFinding, FuzzResult
from quorumquake.reports.gate.shortfall import Shortfall
from quorumquake.reports.shrink.result import ShrinkResult

RELEASED_FIELDS = {
    RunOutcome: "code folder headline summary anomalies faults measures took_s broken_limits known assumed "
    "info_errors reach left_out",
    Shortfall: "code folder headline summary missing",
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
