"""Every anomaly and model has a description in words."""

import pytest

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.models import ALL_MODELS
from quorumquake.reports.words.models import CLAIMS
from quorumquake.reports.words.verdicts import describe_anomaly


@pytest.mark.parametrize("name", ANOMALIES)
def test_every_anomaly_has_a_heading_and_a_sentence(name):
    assert all(describe_anomaly(name))


@pytest.mark.parametrize("model", ALL_MODELS)
def test_every_model_has_its_own_sentence(model):
    assert [other for other in ALL_MODELS if CLAIMS[other] == CLAIMS[model]] == [model]


def test_an_unknown_name_is_shown_unchanged():
    assert describe_anomaly("odd-thing") == ("odd-thing", "")
    assert describe_anomaly("odd-thing-realtime") == ("odd-thing-realtime", "")
