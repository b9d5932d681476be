"""The story of a wrong select says whether the cache answered, and whether the region was in the in-memory engine."""

import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.table.checker import TableChecker
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.story.model import Story
from quorumquake.reports.table.story import add_select

STARTED = '["Welcome to TiKV"]'


def state(new, region=31):
    return f'["ime update region meta state"] [new_state={new}] [current_state=Loading] [epoch=9] [region_id={region}]'


def story_of(tmp_path, lines, cached_at=0):
    """The select lasts from 10 s to 12 s, and lacks account 0."""
    part = {"store": "a:1", "served_as": "leader", "region": 31, "span": ["", "ff"], "cached_at": cached_at}
    value = {"id": 1, "accounts": [], "ts": 9, "select": {"kind": "rows", "ranges": [[0, 1]]}, "parts": [part]}
    ops = [Op(0, seconds * SECOND, 0, kind, "read", value) for seconds, kind in ((10, INVOKE), (12, OK))]
    history = History.from_ops(ops, BANK_ENCODER)
    (anomaly,) = TableChecker([5], {"a:1": "kv2"}).check(history, CheckContext()).anomalies
    log = tmp_path / "kv2.log"
    log.write_text("".join(f"1970-01-01T00:00:{seconds:02}.000000000Z {text}\n" for seconds, text in lines))
    story = Story(0, "", "")
    add_select(story, anomaly, history, NodeLogs({"kv2": log}, 0))
    return story


@pytest.mark.parametrize(
    ("lines", "words"),
    [
        ([(1, STARTED), (5, state("Active"))], "had region 31 loaded"),
        ([(5, state("Active")), *[(6, '["other"] [region_id=31]')] * 500], "had region 31 loaded"),
        ([(5, state("Active")), (13, state("Evicting"))], "had region 31 loaded"),
        ([(5, state("Active")), (11, state("Evicting"))], "during the read"),
        ([(11, state("Active"))], "during the read"),
        ([(5, state("Active")), (6, state("Evicting"))], "does not show"),
        ([(5, state("Active")), (6, STARTED)], "does not show"),
        ([(5, state("Active", region=311))], "does not show"),
    ],
)
def test_the_log_says_whether_the_region_was_loaded(tmp_path, lines, words):
    assert words in story_of(tmp_path, lines).observed[1]


def test_it_names_the_request_the_store_and_the_cache(tmp_path):
    story = story_of(tmp_path, [], cached_at=7)
    assert "scan of the table left out account 0" in story.sentence
    assert (story.store, story.observed[0], story.has_evidence) == ("kv2", "The cache answered.", True)
    assert story_of(tmp_path, []).observed[0] == "The cache did not answer."
