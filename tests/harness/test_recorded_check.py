"""What follows from the declarations of the checks."""

import pytest

from quorumquake import make_spec
from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.harness.config.options import ADVISORY
from quorumquake.harness.features.catalogue import options_that_fail, recorded_checks
from quorumquake.harness.recorded_check import AdvisoryCheck
from quorumquake.harness.shrink.real.variants import options_in_docker


def test_each_advisory_option_has_one_check_and_findings():
    of_checks = sorted(each.option for each in recorded_checks() if issubclass(each, AdvisoryCheck))
    of_runs = {each.fails_with for each in ANOMALIES.values() if each.fails_with and each.checkers != "fuzz"}
    assert of_checks == sorted(ADVISORY) == sorted(of_runs)


@pytest.mark.parametrize("switch", ["change-feed", "backups", "probes", "record-messages"])
def test_the_repeats_of_shrink_keep_the_checks_of_the_run(switch):
    spec = make_spec("bank", cluster="docker", nemesis="none", **{switch.replace("-", "_"): True})
    assert options_in_docker(spec, {}, {})[switch] is True


@pytest.mark.parametrize(
    ("anomaly", "options"),
    [
        ("broken-rule", {"broken-rules": "fail", "record-messages": True}),
        ("leaked-files", {"leaks": "fail"}),
        ("lost-update", {}),
    ],
)
def test_a_repeat_fails_at_the_advisory_finding_that_is_shrunk(anomaly, options):
    assert options_that_fail(anomaly) == options
