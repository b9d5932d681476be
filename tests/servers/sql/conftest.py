"""A run of a second waits for its operations, because the machine may stand still for as long."""

import pytest

from quorumquake.harness.core.generators import sequence, time_limit, until
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.features.extension import Extension
from tests.support.paces import PATIENCE_NS


@pytest.fixture(autouse=True)
def awaited(monkeypatch):
    """The load of a run in this process goes on until it has its minimum, and each condition in this list holds.

    A run below a second is meant to lack its minimum.
    """
    conditions = []

    def go_on(extension):
        def has_enough():
            holds = all(condition() for condition in conditions)
            return holds and "successful operations in the main phase" not in extension._coverage().note

        return sequence() if has_enough() else time_limit(until(extension._load, has_enough, SECOND), PATIENCE_NS)

    monkeypatch.setattr(Extension, "applies", staticmethod(lambda spec: spec.time_limit_s >= 1))
    monkeypatch.setattr(Extension, "_go_on", go_on)
    return conditions
