"""Which known bugs concern a cluster."""

import re
from pathlib import Path

import pytest

from quorumquake.harness.records.bug_conditions import concerns, conditions
from quorumquake.harness.records.release_bugs import Build, bug_list, known_bugs

FINDINGS = Path(__file__).parents[3] / "docs/findings"
# What the source of a bug must say for each condition.
WORDS = {
    "DR Auto-Sync": "DR Auto-Sync",
    "the change feed (TiCDC)": "change feed",
    "raw keys with API version 2": "API version 2",
    "SQL": "SQL",
    "the collation utf8mb4_0900_ai_ci": "utf8mb4_0900_ai_ci",
    "index lookups that TiDB pushes down": "pushed down",
    "the log backup": "log backup",
    "shared locks": "shared lock",
    "follower reads": "follower read",
    "reads at RCCheckTS (tidb_rc_read_check_ts)": "tidb_rc_read_check_ts",
    "a flashback": "flashback",
    "changes of partitions": "partitions",
    "global indexes": "global index",
    "AUTO_ID_CACHE 1": "AUTO_ID_CACHE 1",
}


def source_of(name):
    titles = {f"{bug.component.lower()}#{bug.issue}": bug.title for bug in bug_list().bugs}
    return titles.get(name) or " ".join((FINDINGS / f"{name}.md").read_text().split())


def test_each_condition_and_each_way_around_stands_in_its_source():
    for condition in conditions().condition:
        assert [name for name in condition.bugs if WORDS[condition.needs] not in source_of(name)] == []
    for name, way in conditions().around.items():
        assert all(term in source_of(name) for term in re.findall(r"\w+(?:[_-]\w+)+", way))


@pytest.mark.parametrize(
    ("features", "expected"),
    [
        ({}, ["yes", "if-used", "if-used", "if-used"]),
        ({"auto-sync": False, "tidb": False}, ["yes", "no", "no", "if-used"]),
        ({"auto-sync": True, "tidb": True}, ["yes", "yes", "if-used", "if-used"]),
    ],
)
def test_only_a_known_lack_of_a_feature_rules_a_bug_out(features, expected):
    found = {each.name: each.applies for each in concerns(known_bugs([Build("TiKV", "8.5.8")]), features)}
    assert [found[name] for name in ("tikv#20503", "early-sync", "tikv#20207", "queued-flush")] == expected
