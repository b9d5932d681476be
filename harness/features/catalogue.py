"""The features that the capabilities declare, in the order in which a run calls them."""

from typing import Any

from quorumquake.checkers.anomalies import failing_option
from quorumquake.harness.config.capabilities import declared
from quorumquake.harness.feature import Feature, in_order
from quorumquake.harness.recorded_check import AdvisoryCheck, RecordedCheck

FEATURES: list[type[Feature]] = in_order(declared("features"))


def recorded_checks() -> list[type[RecordedCheck]]:
    """Return the features that are checks with a record of their own."""
    return [feature for feature in FEATURES if issubclass(feature, RecordedCheck)]


def options_that_fail(anomaly: str) -> dict[str, Any]:
    """Return the options with which an advisory finding fails a repeat; none for other anomalies.

    They include the switch of its check, because a fault may have turned that on, and a variant may lack the fault.
    """
    for check in recorded_checks():
        if issubclass(check, AdvisoryCheck) and check.option == failing_option(anomaly):
            return {check.option: "fail"} | ({check.switch: True} if check.switch else {})
    return {}
