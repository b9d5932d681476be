"""Every anomaly and model has a description in words."""

import re

import pytest

from quorumquake.checkers.anomalies import ANOMALIES, rules_out
from quorumquake.checkers.models import ALL_MODELS, OF_REGISTERS
from quorumquake.reports.wording import CLAIMS, describe_anomaly


@pytest.mark.parametrize("name", ANOMALIES)
def test_every_anomaly_has_a_heading_and_a_sentence(name):
    heading, sentence = describe_anomaly(name)
    assert heading[0].isupper()
    assert sentence[0].isupper()
    assert sentence.endswith(".")
    if rules_out(name) and "totals" not in ANOMALIES[name].checkers:  # that checker judges only banks
        assert not re.search(r"\b(accounts?|transfers?|money)\b", sentence)


@pytest.mark.parametrize("model", ALL_MODELS)
def test_every_model_has_its_own_sentence(model):
    assert CLAIMS[model][0].isupper()
    assert CLAIMS[model].endswith(".")
    assert [other for other in ALL_MODELS if CLAIMS[other] == CLAIMS[model]] == [model]
    if model in OF_REGISTERS:
        assert "transaction" not in CLAIMS[model]


def test_an_unknown_name_is_shown_unchanged():
    assert describe_anomaly("odd-thing") == ("odd-thing", "")
    assert describe_anomaly("odd-thing-realtime") == ("odd-thing-realtime", "")
