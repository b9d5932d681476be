"""The table of promises says why a promise is not shown to hold, on a terminal of 80 columns and on the page."""

import pytest

from quorumquake.reports.campaigns.suite import SuiteResult
from quorumquake.reports.document.page import page_of
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.guarantees.result import GuaranteeRow
from quorumquake.reports.guarantees.views import PROMISES, PromiseTable, guarantees_document, headline

FEW = "48 successful operations in the main phase, at least 81 required. 48 of 212 operations succeeded."
CLIENT = "The client tikv-client can only read from leaders; add --client client-go."


@pytest.fixture
def rows():
    promise = "A payment order is executed once, however often and by whomever it is sent."
    return [
        GuaranteeRow(
            "one-execution", promise, "", "", "holds", "Every check passed.", {"kill": 3}, ["a"], "", "3 crashes"
        ),
        GuaranteeRow("audit-log", promise, "", "", "unknown", FEW, {"kill": 12}, ["b"], "", "12 crashes"),
        GuaranteeRow("consistency-levels", promise, "", "", "not applicable", CLIENT),
    ]


def document_with(rows):
    table = PromiseTable.of(rows)
    return guarantees_document(SuiteResult({PROMISES: table}), table, {}, {}, is_simulated=False)


def test_the_terminal_shows_the_reasons_in_80_columns(rows):
    screen = screen_text(document_with(rows))
    assert max(map(len, screen.splitlines())) <= 80
    text = " ".join(screen.split())
    assert all(fact in text for fact in (FEW, "12 crashes", CLIENT))
    assert "Every check passed" not in text


def test_the_page_shows_the_reasons_in_the_table(rows):
    table = page_of(document_with(rows)).partition("<tbody>")[2].partition("</tbody>")[0]
    assert table.count(FEW) == table.count(CLIENT) == 1
    assert "Every check passed" not in table


@pytest.mark.parametrize(
    ("verdicts", "expected"),
    [
        (["holds", "holds", "not applicable"], "All guarantees hold"),
        (["holds", "unknown", "broken", "holds"], "Broken: Promise 2"),
        (["broken", "not tested", "broken"], "Broken: Promise 0 (and 1 more guarantee)"),
        (["holds", "unknown"], "1 of 2 guarantees holds"),
        (["calm"], "The guarantee holds, without faults"),
        (["calm", "holds"], "All guarantees hold, 1 without faults"),
        (["calm", "calm", "not tested"], "2 of 3 guarantees hold, without faults; 1 not tested"),
        (["not applicable"], "No guarantee is applicable"),
    ],
)
def test_the_headline_names_a_broken_promise_and_claims_no_more_than_was_tested(verdicts, expected):
    rows = [
        GuaranteeRow(
            "",
            f"Promise {at}.",
            "",
            "",
            verdict.replace("calm", "holds"),
            faults={"kill": 1} if verdict == "holds" else {},
        )
        for at, verdict in enumerate(verdicts)
    ]
    assert headline(rows) == expected
    assert f"<h1>{expected}</h1>" in page_of(document_with(rows))
