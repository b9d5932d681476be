"""The live line where people see it: in a pseudo-terminal, and in a pipe."""

import fcntl
import io
import os
import pty
import re
import struct
import subprocess
import sys
import termios
from contextlib import closing
from typing import Any

import pytest

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.reports.terminal.progress import LiveLine

pytestmark = pytest.mark.usefixtures("virtual_clock")

PROGRAM = """
import sys
from contextlib import closing
from quorumquake.harness.core.op import Op
from quorumquake.harness.system import machine_clock
from quorumquake.reports.terminal.progress import LiveLine
time = 0.0
def now():
    global time
    time += 0.06
    return time
machine_clock.monotonic = now
with closing(LiveLine(60_000_000_000, details=True)) as line:
    line.say("recording <here>")
    for number in range(1000):
        if number % 600 == 0:
            for _ in range(2):
                line.observe(Op(0, number, "nemesis", "info", "stop-kill" if number else "start-kill", {"id": 1}))
        line.observe(Op(0, number * 10_000_000, 1, "invoke", "read"))
        line.observe(Op(0, number * 10_000_000, 1, "ok", "read"))
print("data")
"""


def in_terminal(program: str = PROGRAM, columns: int = 120, **environment: str) -> tuple[str, str]:
    """Return what a program writes to a terminal as its standard error, and to a pipe as its standard output."""
    leader, follower = pty.openpty()
    fcntl.ioctl(follower, termios.TIOCSWINSZ, struct.pack("HHHH", 40, columns, 0, 0))
    inherited = {name: value for name, value in os.environ.items() if name not in ("NO_COLOR", "CI", "COLUMNS")}
    with subprocess.Popen(
        [sys.executable, "-c", program],
        stdin=follower,
        stderr=follower,
        stdout=subprocess.PIPE,
        env={**inherited, "TERM": "xterm", **environment},
    ) as process:
        os.close(follower)
        seen = b""
        while True:
            try:
                piece = os.read(leader, 65536)
            except OSError:  # how Linux says that the other side was closed
                break
            if not piece:
                break
            seen += piece
        out = process.communicate(timeout=300)[0]
    os.close(leader)
    assert process.returncode == 0, seen
    return seen.decode(), out.decode()


VERDICT = """
import sys
from quorumquake.harness.records.results import Results
from quorumquake.reports.run.file_document import file_text
if "pipe" not in sys.argv:
    sys.stdout = sys.stderr
print(file_text("history.edn", Results(valid=False, exit_code=1, warnings=["so many words " * 40])))
"""


@pytest.mark.long
def test_the_verdict_fits_into_80_columns_and_is_in_colour() -> None:
    for columns in (80, 140):
        seen, _ = in_terminal(VERDICT, columns)
        assert "\x1b[1;31mhistory.edn" in seen
        lines = re.sub(r"\x1b\[[\d;]*m", "", seen).splitlines()
        assert 74 <= max(map(len, lines)) <= 80
    seen, _ = in_terminal(VERDICT, NO_COLOR="1")
    assert not re.search(r"\x1b\[[\d;]*(?:3|4|9|10)\d[;m]", seen)


def test_the_verdict_is_plain_in_a_pipe() -> None:
    command = [sys.executable, "-c", VERDICT, "pipe"]
    out = subprocess.run(command, capture_output=True, text=True, timeout=300, check=True).stdout
    assert "\x1b" not in out
    assert max(map(len, out.splitlines())) <= 100


def test_a_terminal_gets_one_line_that_is_erased() -> None:
    seen, out = in_terminal()
    assert out == "data\n"
    assert "\x1b[?25l" in seen
    assert seen.index("\x1b[?25l") < seen.rindex("\x1b[?25h"), "the cursor is shown again"
    assert "recording <here>" in seen
    pictures = re.findall(r"([\d,]+) operations", re.sub(r"\x1b\[[\d;?]*[a-zA-Z]", "", seen))
    assert len(pictures) > 50
    assert pictures == sorted(pictures, key=lambda text: int(text.replace(",", "")))
    assert re.search(r"\x1b\[3\dm", seen), "colours"
    assert seen.rstrip().endswith("\x1b[2K"), "the line is gone at the end"


def test_no_color_means_no_colour() -> None:
    seen, _ = in_terminal(NO_COLOR="1")
    assert "operations" in seen
    assert not re.search(r"\x1b\[[\d;]*(?:3|4|9|10)\d[;m]", seen)


def test_a_dumb_terminal_gets_plain_lines() -> None:
    seen, _ = in_terminal(TERM="dumb")
    assert "\x1b" not in seen
    assert "1,000 operations  1,000 ok" in seen


def test_a_pipe_gets_a_plain_line_every_30_seconds() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=300, check=True)
    assert done.stdout == "data\n"
    lines = done.stderr.splitlines()
    assert "\x1b" not in done.stderr
    assert lines[0] == "recording <here>"
    # About 120 seconds by the program's clock: a line every 30, and the last one.
    assert 4 <= len(lines) - 1 <= 6
    assert re.fullmatch(r"[\d,]+ operations  [\d,]+ ok  0 fail  0 info  \|  kill  \|  \d+ s left", lines[1])
    assert "no fault" in lines[-1]


def ops(*given: tuple[Any, str, str, Any]) -> list[Op]:
    return [
        Op(i, i * SECOND, process, type_, f, value)  # pyright: ignore[reportArgumentType]
        for i, (process, type_, f, value) in enumerate(given)
    ]


def line_after(*given: tuple[Any, str, str, Any]) -> str:
    line = LiveLine(10 * SECOND, io.StringIO())
    for op in ops(*given):
        line.observe(op)
    return line.line().plain


def twice(f: str, identity: int) -> list[tuple[Any, str, str, Any]]:
    return [("nemesis", "info", f, {"id": identity})] * 2


def test_the_line_shows_the_faults_in_force() -> None:
    assert "no fault" in line_after()
    assert "kill x2, pause" in line_after(*twice("start-kill", 1), *twice("start-pause", 2), *twice("start-kill", 3))
    assert "|  kill  |" in line_after(*twice("start-kill", 1), *twice("start-kill", 3), *twice("stop-kill", 1))
    assert "no fault" in line_after(("nemesis", "info", "start-kill", {"id": 1})), "a fault counts once it is injected"
    assert "healed  |  final phase" in line_after(*twice("start-kill", 1), *twice("heal-all", 9))
    assert "no fault" in line_after(*twice("split", 4))
    assert "no fault  |  final phase" in line_after((1, "invoke", "readback", None)), "nothing had to be healed"


def test_the_line_shows_counts_and_time() -> None:
    line = line_after(
        (1, "invoke", "read", None), (1, "fail", "read", None), (2, "invoke", "x", None), (2, "info", "x", None)
    )
    assert line == "2 operations  0 ok  1 fail  1 info  |  no fault  |  7 s left"


def test_the_line_says_when_the_main_phase_goes_on_after_its_time_limit() -> None:
    line = LiveLine(10 * SECOND, io.StringIO())

    def shown(at_s: float, process: int | str, type_: Any, f: str, **more: Any) -> str:
        line.observe(Op(0, round(at_s * SECOND), process, type_, f, **more))
        return line.line().plain.partition("  |  ")[2]

    assert shown(9.5, 1, "invoke", "append") == "no fault  |  1 s left"
    assert shown(11, 1, "ok", "append") == "no fault  |  0 s left"
    for _ in range(2):
        kill = shown(11, "nemesis", "info", "start-kill", value={"id": 1})
    assert kill == "kill  |  ending the faults"
    assert shown(12, 2, "invoke", "append") == "kill  |  2 s over the time limit"
    for _ in range(2):
        shown(13, "nemesis", "info", "heal-all", value={"id": 2})
    assert shown(14, 2, "invoke", "append") == "healed  |  4 s over the time limit"
    assert shown(15, 2, "invoke", "append", ext={"final": True}) == "healed  |  final phase"
    assert shown(16, 2, "invoke", "readback") == "healed  |  final phase"


def test_a_hostile_fault_name_stays_on_its_line() -> None:
    line = line_after(*twice("start-\x1b[2J\n\r" + "x" * 500, 1))
    assert "\x1b" not in line
    assert len(line) < 120


def test_the_line_says_what_the_harness_does_before_the_first_operation(virtual_clock) -> None:
    stream = io.StringIO()
    line = LiveLine(10 * SECOND, stream, details=True)
    line.step("creating the containers of 6 nodes")
    virtual_clock.now_s = 4.0
    line.step("waiting for PD and 3 stores")
    for virtual_clock.now_s in (8.0, 33.0, 34.0, 34.1):
        line.tick()
    assert stream.getvalue().splitlines() == [
        "creating the containers of 6 nodes ...",
        "waiting for PD and 3 stores ...",
        "waiting for PD and 3 stores  30 s",
    ]
    line.observe(Op(0, SECOND, 1, "invoke", "read"))
    assert line.line().plain.startswith("1 operations")
    assert "9 s left" in line.line().plain


def test_closing_twice_and_observing_afterwards_is_harmless() -> None:
    stream = io.StringIO()
    line = LiveLine(SECOND, stream, details=True)
    line.observe(Op(0, 0, 1, "invoke", "read"))
    line.close()
    line.close()
    line.observe(Op(0, MILLISECOND, 1, "invoke", "read"))
    assert stream.getvalue().count("\n") == 1


def test_the_line_is_erased_after_an_error() -> None:
    stream = io.StringIO()
    line = LiveLine(SECOND, stream, details=True)
    line.observe(Op(0, 0, 1, "invoke", "read"))
    with pytest.raises(KeyboardInterrupt), closing(line):
        raise KeyboardInterrupt
    assert stream.getvalue().count("\n") == 1


def test_a_run_without_operations_prints_nothing() -> None:
    stream = io.StringIO()
    LiveLine(SECOND, stream).close()
    assert stream.getvalue() == ""
