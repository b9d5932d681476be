"""A search with ``--diff`` and ``--against``: which rounds it draws, and when it must not pass."""

import re
from fnmatch import fnmatchcase

import pytest
from msgspec.structs import replace

from quorumquake.harness.campaigns.loop import Limits, carry_out
from quorumquake.harness.campaigns.tally import read_tally
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.explore.rounds.catalogue import sort_of
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.command import _present
from quorumquake.harness.explore.rounds.components import COMPONENTS, component_of
from quorumquake.harness.explore.rounds.one_round import RoundResult
from quorumquake.harness.explore.rounds.pull_request import add_diff, require_single_requests, written_lcov
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.summary import code_of_search, summarise_search
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.explore.search import Search
from quorumquake.harness.records.changed_code import ChangedCode, CodeFunction, CodeLine, LineCounts
from quorumquake.harness.records.diffs import parse_diff
from quorumquake.nemesis.failpoint_faults import FailpointDelay
from quorumquake.nemesis.registry import FAILPOINTS, NEMESES
from quorumquake.reports.explore.rounds import NOT_MEASURED
from quorumquake.workloads.parts.registry import WORKLOADS
from tests.support.scripted_worker import Scripted
from tests.support.searches import rounds_page, rounds_suite, rounds_text

FEED = "components/cdc/src/delegate.rs"
CODE = ChangedCode("kv:1", (CodeFunction("Delegate::sink", FEED, 10, {}, (CodeLine(11, ()),)),))
RAN, IDLE = LineCounts({f"{FEED}:11": 2}, stores=3), LineCounts(stores=3)


def text_of(*paths):
    return "".join(f"--- a/{path}\n+++ b/{path}\n@@ -1 +1 @@\n-a();\n+b();\n" for path in paths)


def orders_of(folder, rounds, *paths, given=None, nemeses=()):
    """Return the orders of a search whose rounds are all valid."""
    orders = []

    def answer(order):
        orders.append(order)
        return RoundResult(Round(order.number, order.recipe, ExitCode.VALID, testing_s=90))

    tally = RoundsTally(1, None, given or {}, nemeses=(*usual_nemeses(), *nemeses))
    tally.diff = parse_diff(text_of(*paths), "pr.diff") if paths else None
    carry_out(Rounds(folder, tally, 90, ()), [Scripted(answer)], Limits(rounds))
    assert read_tally(folder, RoundsTally).diff == tally.diff
    return orders


@pytest.mark.parametrize(
    ("path", "name"),
    [
        (FEED, "the change feed"),
        (f"tikv/{FEED}", "the change feed"),
        ("src/storage/txn/commands/compare_and_swap.rs", "raw keys"),
        ("src/storage/txn/actions/prewrite.rs", "transactions"),
        ("components/raftstore/src/store/worker/read.rs", "leases and replica reads"),
        ("components/raftstore/src/coprocessor/mod.rs", "raftstore"),
        ("components/cdc/tests/failpoints/test_resolve.rs", None),
        ("components/cdc/Cargo.toml", None),
        ("components/encryption/src/config/mod.rs", None),
    ],
)
def test_a_path_names_its_component(path, name):
    assert getattr(component_of(path), "name", None) == name


@pytest.mark.parametrize("component", COMPONENTS, ids=lambda component: component.name)
def test_the_table_names_only_what_exists(component):
    assert all(component_of(f"{path}x/src/a.rs") == component for path in component.paths)
    assert [
        pattern
        for pattern in component.failpoints
        if not any(fnmatchcase(point, pattern) for point in FailpointDelay.allowed)
    ] == []
    for aim in component.aims:
        assert sort_of(Recipe("", 0, sort=aim.sort)).name == aim.sort
        assert set(aim.nemeses) <= set(NEMESES)
        assert all(name in WORKLOADS for name in aim.workloads)


def test_a_quarter_of_the_rounds_stays_general_and_the_components_share_the_rest(tmp_path):
    orders = orders_of(tmp_path, 16, FEED, "src/storage/txn/scheduler.rs", "README.md")
    aimed = [order.recipe.component for order in orders]
    assert [aimed.count(component) for component in ("", "the change feed", "transactions")] == [4, 6, 6]


@pytest.mark.parametrize(
    ("paths", "given", "place"), [((), {}, 0), ((FEED,), {}, 0), ((FEED,), {"against": "v8.5.4"}, 1)]
)
def test_each_search_soon_has_the_bank_under_partitions_kills_and_skews(tmp_path, paths, given, place):
    recipe = orders_of(tmp_path, 2, *paths, given=given)[place].recipe
    assert recipe.workload == "bank"
    assert {"partition", "kill", "clock"} <= set(recipe.nemeses)


def test_the_rounds_for_the_feed_have_it_and_its_failpoints(tmp_path):
    orders = [order for order in orders_of(tmp_path, 16, FEED, nemeses=[FAILPOINTS]) if order.recipe.component]
    runs = [order for order in orders if order.recipe.sort == "guided"]
    assert {order.recipe.sort for order in orders} == {"single-requests", "guided", "programs"}
    assert all(order.recipe.options["change-feed"] for order in orders if order.recipe.sort != "single-requests")
    points = {name for order in runs for name in order.recipe.failpoints}
    assert "cdc_incremental_scan_start" in points
    assert "after_propose" not in points


def test_a_diff_without_a_component_changes_no_round(tmp_path):
    general = [order.recipe for order in orders_of(tmp_path, 6)]
    assert [order.recipe for order in orders_of(tmp_path, 6, "components/encryption/src/lib.rs")] == general


def test_only_single_requests_get_the_base_and_they_come_first(tmp_path):
    orders = orders_of(tmp_path, 5, "src/coprocessor/dag/mod.rs", given={"against": "v8.5.4", "changes": "fail"})
    options = sort_of(orders[0].recipe).options(orders[0])
    assert (options["requests"], options["against"], options["changes"]) == (True, "v8.5.4", "fail")
    assert [order.given for order in orders] == [{}] * 5


def test_a_search_with_a_base_compares_it_in_every_fourth_round(tmp_path):
    sorts = [order.recipe.sort for order in orders_of(tmp_path, 13, given={"against": "v8.5.4"})]
    assert [at for at, sort in enumerate(sorts) if sort == "single-requests"] == [0, 4, 8, 12]


@pytest.mark.parametrize(
    ("workload", "given", "words"),
    [(None, {"changes": "fail"}, "--changes needs --against"), ("bank", {"against": "v8.5.4"}, "bank rules them out")],
)
def test_a_base_that_no_round_could_use_is_refused(workload, given, words):
    with pytest.raises(UsageError, match=words):
        require_single_requests(RoundsTally(1, workload, given))


def test_a_continued_search_keeps_its_diff_and_refuses_another(tmp_path):
    first, other, tally = tmp_path / "a.diff", tmp_path / "b.diff", RoundsTally(1, None, {})
    first.write_text(text_of(FEED))
    other.write_text(text_of("src/lib.rs"))
    for file, resumed in ((str(first), None), ("", tmp_path), (str(first), tmp_path)):
        add_diff(tally, file, resumed)
        assert list(tally.diff.paths) == [FEED]
    with pytest.raises(UsageError, match="--diff differs"):
        add_diff(tally, str(other), tmp_path)


def summary_of(folder, counts, code=CODE, given=None):
    """Return the summary of valid rounds with these counts. An exit code stands for such a round that ran the line."""
    valid = Round(1, Recipe("bank", 1, sort="guided"), ExitCode.VALID, testing_s=90)
    rounds = [
        replace(valid, code=count, line_counts=RAN)
        if isinstance(count, ExitCode)
        else replace(valid, line_counts=count)
        for count in counts
    ]
    tally = RoundsTally(1, None, given or {}, rounds=rounds, changed_code=code)
    return summarise_search(folder, tally, code_of_search(tally))


@pytest.mark.parametrize(
    ("code", "counts", "expected", "words"),
    [
        (CODE, [IDLE], ExitCode.UNKNOWN, "Delegate::sink (delegate.rs:10)"),
        (CODE, [IDLE, RAN], ExitCode.VALID, "1 of 1"),
        (CODE, [IDLE] * 5 + [ExitCode.UNKNOWN], ExitCode.UNKNOWN, "0 of 1"),
        (CODE, [LineCounts(lost=3)], ExitCode.UNKNOWN, "is known to have run"),
        (ChangedCode("kv:1"), [None], ExitCode.VALID, "no executable line"),
        (ChangedCode("kv:1", why_unmeasured="it has no counters"), [None], ExitCode.VALID, "not measured"),
    ],
)
def test_a_search_passes_only_if_a_judged_round_ran_a_changed_line_or_none_can_be_measured(
    tmp_path, code, counts, expected, words
):
    summary = summary_of(tmp_path, counts, code)
    assert summary.exit_code == expected
    assert words in rounds_text(summary)


def test_the_page_the_tests_for_ci_and_the_lcov_file_name_a_function_that_never_ran(tmp_path):
    summary = summary_of(tmp_path, [IDLE])
    suite = rounds_suite(summary)
    assert "Delegate::sink" in rounds_page(summary).partition("The changed lines")[2].partition("</section>")[0]
    assert suite.find("*/error[@type='unknown']") is not None
    assert "Delegate::sink" in suite.findtext("system-out")
    assert written_lcov(summary) == str(tmp_path / "changed-lines.lcov")


def test_a_search_that_has_not_compared_the_builds_is_unknown(tmp_path):
    summary = summary_of(tmp_path, [RAN], given={"against": "v8.5.4"})
    assert (summary.exit_code, "no round has compared" in rounds_text(summary)) == (ExitCode.UNKNOWN, True)


@pytest.mark.parametrize(
    ("code", "is_said"),
    [
        (ChangedCode("kv:1", why_unmeasured="it has no counters"), True),
        (ChangedCode("kv:1", without_counters=(FEED,)), True),
        (ChangedCode("kv:1"), False),
        (CODE, False),
    ],
)
def test_each_headline_says_if_no_changed_line_was_measured(tmp_path, monkeypatch, capsys, code, is_said):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
    assert _present(summary_of(tmp_path, [RAN], code), Search({}, tmp_path / "x.xml")) == 0
    headlines = [
        " ".join(capsys.readouterr().out.partition("(exit code")[0].split()),
        re.search(r"<h1.*?</h1>", (tmp_path / "report.html").read_text(), re.DOTALL)[0],
        (tmp_path / "summary.md").read_text().partition("\n")[0].replace("\\", ""),
        (tmp_path / "x.xml").read_text(),
    ]
    assert [NOT_MEASURED in headline for headline in headlines] == [is_said] * 4
