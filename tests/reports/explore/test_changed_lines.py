"""What the screen, the page and the lcov file say of the changed lines."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.records.changed_code import ChangedCode, CodeFunction, CodeLine, LineCounts
from quorumquake.reports.document.model import Document
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.explore.changed_lines import changed_lines, write_lcov
from quorumquake.reports.explore.changed_lines_views import changed_blocks, changed_section

PATH = "components/cdc/src/delegate.rs"
NAMES = [f"Delegate::sink_{letter}" for letter in "abcdef"]
CODE = ChangedCode(
    "kv:1",
    tuple(
        CodeFunction(name, PATH, 10 * at, {}, (CodeLine(10 * at + 1, ()), CodeLine(10 * at + 2, ())))
        for at, name in enumerate(NAMES, 1)
    ),
)
ENTERED = LineCounts(calls={f"{PATH}:10": 2}, stores=3)
RAN = LineCounts({f"{PATH}:11": 2}, {f"{PATH}:10": 2}, stores=3)


def words(changed):
    document = Document("1 round", ExitCode.UNKNOWN, [*changed_blocks(changed), changed_section(changed)])
    assert max(map(len, screen_text(document).splitlines())) <= 80
    return " ".join(screen_text(document, details=True).split())


def test_each_function_that_never_ran_is_named():
    changed = changed_lines(CODE, [ENTERED])
    assert [function.name for function in changed.not_run] == NAMES[1:]
    facts, _, table = words(changed).partition("The changed lines")
    assert all(name in facts.partition("never ran")[2] and name in table for name in NAMES[1:])
    assert all(f"{PATH}:{function.line}" in table for function in changed.functions)
    assert f"partly ran: {NAMES[0]} (delegate.rs:10), without lines 11-12" in facts


@pytest.mark.parametrize("rounds", [[ENTERED, None], [RAN, LineCounts(stores=2, lost=1)], [LineCounts(lost=3)]])
def test_lost_counters_do_not_prove_that_a_function_never_ran(rounds):
    assert "never ran" not in words(changed_lines(CODE, rounds))


def test_the_lcov_file_adds_up_the_rounds(tmp_path):
    assert write_lcov(changed_lines(CODE, [None]), tmp_path) is None
    lines = write_lcov(changed_lines(CODE, [RAN, ENTERED, RAN]), tmp_path).read_text().splitlines()
    assert (lines[0], lines[-1]) == (f"SF:{PATH}", "end_of_record")
    assert {f"FN:10,{NAMES[0]}", f"FNDA:6,{NAMES[0]}", "FNH:1", "DA:11,4", "DA:12,0", "LF:12", "LH:1"} <= set(lines)
