"""The verdict on the changed lines, and what the screen, the page and the lcov file say."""

import pytest

from quorumquake.harness.core.changed_code import ChangedCode, CodeFunction, CodeLine, LineCounts
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.outcomes.changed_lines import changed_lines, write_lcov
from quorumquake.reports.changed_lines import add_changed_functions, add_changed_lines, changed_section, headline_ending
from quorumquake.reports.first_screen import COLUMNS, FirstScreen
from quorumquake.reports.text_page import Page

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
    screen, page = FirstScreen("1 round" + headline_ending(changed), ExitCode.UNKNOWN), Page()
    add_changed_lines(screen, changed)
    short = screen.text()
    assert max(map(len, short.splitlines())) <= COLUMNS
    add_changed_functions(page, changed)
    return f"{short}\n{page.text()}\n{changed_section(changed)}"


@pytest.mark.parametrize(
    ("code", "rounds", "expected"),
    [
        (CODE, [ENTERED], ExitCode.UNKNOWN),
        (CODE, [ENTERED, RAN], ExitCode.VALID),
        (CODE, [LineCounts(lost=3)], ExitCode.UNKNOWN),
        (ChangedCode("kv:1"), [None], ExitCode.VALID),
        (ChangedCode("kv:1", why_unmeasured="it has no counters"), [None], ExitCode.VALID),
    ],
)
def test_a_search_passes_only_if_a_changed_line_ran_or_none_can_be_measured(code, rounds, expected):
    changed = changed_lines(code, rounds)
    assert (changed.exit_code(ExitCode.VALID), changed.exit_code(ExitCode.ANOMALY)) == (expected, ExitCode.ANOMALY)
    assert code.why_unmeasured in words(changed)


def test_each_function_that_never_ran_is_named():
    changed = changed_lines(CODE, [ENTERED])
    assert [each.name for each in changed.not_run] == NAMES[1:]
    assert all(f"never ran:  {name} ({PATH}:" in words(changed) for name in NAMES[1:])


@pytest.mark.parametrize("rounds", [[ENTERED, None], [RAN, LineCounts(stores=2, lost=1)], [LineCounts(lost=3)]])
def test_lost_counters_do_not_prove_that_a_function_never_ran(rounds):
    assert "never ran" not in words(changed_lines(CODE, rounds))


def test_the_lcov_file_adds_up_the_rounds(tmp_path):
    assert write_lcov(changed_lines(CODE, [None]), tmp_path) is None
    lines = write_lcov(changed_lines(CODE, [RAN, ENTERED, RAN]), tmp_path).read_text().splitlines()
    assert (lines[0], lines[-1]) == (f"SF:{PATH}", "end_of_record")
    assert {f"FN:10,{NAMES[0]}", f"FNDA:6,{NAMES[0]}", "FNH:1", "DA:11,4", "DA:12,0", "LF:12", "LH:1"} <= set(lines)
