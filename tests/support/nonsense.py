"""A switch under which each anomaly and each violation explains itself with nonsense.

Proofs, stories, evidence, blame and signatures read an anomaly's facts, so their tests pass with this switch. A module
turns it on with ``pytest.mark.usefixtures("nonsense")``. One of its tests that shows a sentence, or matches it with an
entry of ``--known``, asks for the fixture ``true_sentences``.
"""

import pytest

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.harness.core.verdict import Anomaly

NONSENSE = "colourless green ideas sleep furiously."


@pytest.fixture
def nonsense(request, monkeypatch):
    """Replace the attribute in the classes, which reaches every reader, whoever has made or copied the object."""
    if "true_sentences" not in request.fixturenames:
        for each in (Anomaly, Violation):
            monkeypatch.setattr(each, "explanation", property(lambda _: NONSENSE))


@pytest.fixture
def true_sentences():
    """Exempt a test from ``nonsense``."""
