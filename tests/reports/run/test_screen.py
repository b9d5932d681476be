"""Which runs have an incident on their screen."""

import pytest

from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.statistics.overview import Overview
from tests.reports import made


@pytest.mark.parametrize("valid", [True, False])
def test_an_anomaly_that_leaves_the_run_valid_is_no_incident(valid, tmp_path):
    anomaly = Anomaly("G2-item", [0], "G2-item: two writes were skewed. Each had missed the other.")
    results = Results(valid=valid, exit_code=int(not valid), verdicts=[Verdict("txn", valid, [anomaly])])
    seen = Overview(900, 90, 9, 0.01, 10**11, [], [], 0.5, None, [])
    assert ("\nincident:" in made.screen(results, seen, RunFolder(tmp_path))) != valid
