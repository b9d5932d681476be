"""Programs in C, Go and Rust that read clocks all the time, or wait, while their clocks are changed."""

import random
import select
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorumquake.cluster.linux.clock import ptrace_stop
from quorumquake.cluster.linux.clock.change import change_clocks
from quorumquake.cluster.linux.clock.ptrace_stop import StoppedProcess
from quorumquake.cluster.linux.clock.vdso import TRUE
from quorumquake.cluster.linux.process import status_of
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import MICROSECOND, MILLISECOND, SECOND
from tests.support.beds import RUST
from tests.support.clockprobe import measure
from tests.support.clockprobe.programs import Program

OFFSETS_MS = (0, 100, -100, 3_600_000, -3_600_000)
CHANGES = 60
WAITS = (Path(measure.__file__).parent / "README.md").read_text()

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("clock-programs")]


@pytest.fixture
def start(programs):
    running = []

    def start_one(language, *arguments):
        running.append(Program(programs(language), *map(str, arguments)))
        return running[-1]

    yield start_one
    for program in running:
        program.end()


def change(pid, update):
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(change_clocks, pid, update).result()


LANGUAGES = ["c", "go"]


@pytest.mark.servers
@pytest.mark.parametrize("language", LANGUAGES)
def test_changes_cause_no_wrong_reading(start, language):
    hammer = start(language, "hammer", *OFFSETS_MS)
    assert hammer.line() == "ready"
    chance = random.Random(1)
    for number in range(CHANGES):
        wall = chance.choice(OFFSETS_MS) * MILLISECOND if number % 2 else 0
        # At first only the wall clock changes, so that the patch is installed and removed each time.
        step = chance.choice((0, 0, 1, 1000)) * MICROSECOND if number > CHANGES // 2 else 0
        done = change(hammer.pid, lambda clocks, _, wall=wall, step=step: clocks.with_wall(wall).with_step(step))
        assert done.after.consistent
        time.sleep(chance.random() * 0.004)
    change(hammer.pid, lambda *_: TRUE.with_step(done.after.clocks.monotonic_ns))
    code, output = hammer.finish()
    assert (code, output.startswith("wrong")) == (0, False), output
    assert int(output.split()[0]) > 10 * CHANGES


@pytest.mark.servers
@pytest.mark.parametrize("language", LANGUAGES)
def test_monotonic_clocks_never_go_back_while_rates_change(start, language):
    hammer = start(language, "hammer")
    assert hammer.line() == "ready"
    chance = random.Random(2)
    for _ in range(CHANGES // 3):
        ppm = chance.choice((0, 20_000, -20_000, 500_000, -500_000))
        done = change(hammer.pid, lambda clocks, now, ppm=ppm: clocks.with_rate(ppm, now))
        assert done.after.consistent
        if ppm:  # the coarse clocks, too, show a time after the change
            assert done.after.samples[6].before_ns >= done.after.clocks.rows[6].since_ns
        time.sleep(chance.random() * 0.01)
    code, output = hammer.finish()
    assert (code, output.startswith("wrong")) == (0, False), output


@pytest.mark.servers
@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize("wrong", ["wall", "back"])
@pytest.mark.timeout(300)  # a hammer that detects nothing takes all cores for ever
def test_the_hammer_detects_wrong_readings(start, language, wrong):
    hammer = start(language, "hammer", 0)
    hammer.line()
    update = {
        "wall": lambda *_: TRUE.with_wall(50 * MICROSECOND),
        "back": lambda *_: TRUE.with_step(-10 * SECOND),
    }[wrong]
    change(hammer.pid, update)
    output = hammer.line()
    assert output.startswith("wrong")
    assert hammer.process.wait() == 1


def says_more(program):
    return bool(select.select([program.process.stdout], [], [], 0)[0])


@pytest.mark.parametrize("alternative", [0, 1])
@pytest.mark.parametrize("stage", ["handler", "returning"])
def test_a_change_waits_for_a_handler_that_returns_into_the_vdso(start, stage, alternative, monkeypatch):
    program = start("c", stage, alternative)
    assert program.line() == "inside"
    returns_into_code = StoppedProcess._returns_into_code

    def end_the_handler_once_it_is_noticed(stopped, tid):
        noticed = returns_into_code(stopped, tid)
        if noticed:
            program.send("leave")
        return noticed

    monkeypatch.setattr(StoppedProcess, "_returns_into_code", end_the_handler_once_it_is_noticed)
    monkeypatch.setattr(ptrace_stop, "CLEAR_S", 60)
    done = change(program.pid, lambda *_: TRUE.with_wall(MILLISECOND))
    assert says_more(program), "the clocks changed while the handler ran"
    assert program.line() == "left"
    assert done.after.consistent
    change(program.pid, lambda *_: TRUE)


@pytest.mark.parametrize("alternative", [0, 1])
def test_the_wait_for_a_handler_is_limited_and_necessary(start, alternative, monkeypatch):
    monkeypatch.setattr(ptrace_stop, "CLEAR_S", 0.05)
    program = start("c", "handler", alternative)
    assert program.line() == "inside"
    with pytest.raises(EnvironmentFailure, match=r"a signal handler of process .* does not end"):
        change(program.pid, lambda *_: TRUE.with_wall(MILLISECOND))
    monkeypatch.setattr(StoppedProcess, "_returns_into_code", lambda *_: False)
    change(program.pid, lambda *_: TRUE.with_wall(MILLISECOND))
    assert not says_more(program)
    program.send("leave")
    assert program.line() == "left"


def in_readme(language, case):
    output = [[cell.strip() for cell in line.strip("|").split("|")] for line in WAITS.splitlines()]
    cells = {row[1]: dict(zip(measure.CASES, row[2:], strict=True))[case] for row in output if row[0] == language}
    assert len(cells) > 3
    return cells


@pytest.mark.servers
@pytest.mark.parametrize(
    ("language", "case"),
    [
        *(("C (glibc)", case) for case in measure.CASES),
        ("Go", "2 s behind"),
        ("Go", "goes 2 s ahead meanwhile"),
        pytest.param("Rust", "2 s behind", marks=RUST),
        pytest.param("Rust", "2 s ahead", marks=RUST),
    ],
)
def test_waits_last_as_long_as_the_readme_says(programs, language, case):
    waits = measure.one_case(programs(measure.LANGUAGES[language]), *measure.CASES[case])
    assert {name: measure.words(wait) for name, wait in waits.items()} == in_readme(language, case)


@pytest.mark.parametrize("unlisted", [0, 1])
def test_a_thread_that_ends_during_the_stop_is_not_counted(start, monkeypatch, unlisted):
    """Its place in the count must neither stay open for ever, nor hide a thread that began after the listing."""
    hammer = start("c", "hammer")
    assert hammer.line() == "ready"
    trace = StoppedProcess._trace
    skipped = []

    def trace_beside_an_ending_thread(stopped, tid):
        if not stopped._threads:
            stopped._ended.add(1 << 30)  # above every real id, so it has vanished since
        if tid == hammer.pid and len(skipped) < unlisted:
            skipped.append(tid)
        else:
            trace(stopped, tid)

    def state_while_stopped():
        with StoppedProcess(hammer.pid, 0, 0):
            return status_of(hammer.pid, hammer.pid)["State"]

    monkeypatch.setattr(StoppedProcess, "_trace", trace_beside_an_ending_thread)
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(state_while_stopped).result() == "t (tracing stop)"
