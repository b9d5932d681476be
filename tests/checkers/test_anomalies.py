"""What an anomaly rules out, and how anomalies are ranked."""

from quorumquake.checkers.anomalies import anomaly_names, rank, rules_out


def test_anomalies_rule_out_models():
    assert rules_out("wrong-total")[:2] == ["snapshot-isolation", "serializable"]
    assert rules_out("server-crash") == rules_out("my-own-anomaly") == []
    assert sorted(["odd", "corrupt", "non-linearizable", "ThinAirRead", "wrong-total"], key=rank)[:3] == [
        "wrong-total",
        "ThinAirRead",
        "non-linearizable",
    ]
    assert len(anomaly_names()) == len(set(anomaly_names())) > 80
