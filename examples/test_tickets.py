"""Tests Tickets on a simulated cluster: under faults, and with a planted bug that it must find."""

import pytest

import quorumquake as qq


@pytest.mark.quorumquake("tickets:Tickets", seeds="1-3", time_limit="20s", nemesis="partition,kill")
def test_no_ticket_is_sold_twice(quorumquake):
    quorumquake()


def test_a_planted_bug_is_found(tmp_path):
    spec = qq.make_spec("tickets:Tickets", seed=1, time_limit="10s", bug="skip-write-conflict", out=str(tmp_path))
    assert "sold-twice" in qq.run(qq.plan_run(spec)).results.anomaly_names()
