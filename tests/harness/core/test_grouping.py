"""Grouping keeps the order of keys and values, on which histories and reports depend."""

from quorumquake.harness.core.grouping import group_by, group_pairs


def test_equal_keys_need_not_follow_each_other():
    assert list(group_pairs([("b", 3), ("a", 2), ("b", 1), ("b", 3)]).items()) == [("b", [3, 1, 3]), ("a", [2])]


def test_a_function_gives_the_keys():
    assert list(group_by(iter(["kv2", "pd", "kv1"]), len).items()) == [(3, ["kv2", "kv1"]), (2, ["pd"])]
