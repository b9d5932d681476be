"""The memory that a process can get, the estimate of a check, and what commands do if it is short."""

import contextlib
import gzip
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from quorumquake.harness.check import file_memory, memory_estimate
from quorumquake.harness.check.file_memory import need_of_conversion, need_of_file
from quorumquake.harness.check.memory_estimate import REPORT, extent_of, forecast
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.features import resources
from quorumquake.harness.features.resources import MemoryWatch
from quorumquake.harness.history.edn_writer import edn_line
from quorumquake.harness.history.source import Source
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.system.memory import CGROUP, GB, MACHINE, MB, Memory, Room, amount
from quorumquake.workloads.parts.registry import WORKLOADS
from tests.support.needs import missing

# The limits.

V1 = "36 27 0:36 {top} /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n"
V2 = "30 25 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate,memory_recursiveprot\n"


def v1(folder, limit, with_swap=2**63 - 4096):
    stat = f"total_inactive_file {100 * MB}\nhierarchical_memory_limit {limit}\nhierarchical_memsw_limit {with_swap}\n"
    return {f"{folder}/memory.stat": stat, f"{folder}/memory.usage_in_bytes": 300 * MB}


def v2(folder, limit, swap="max"):
    stat = f"file {150 * MB}\nshmem {50 * MB}\ninactive_file {60 * MB}\nactive_file {40 * MB}\n"
    files = {"stat": stat, "max": limit, "current": 300 * MB, "swap.max": swap, "swap.current": 0}
    return {f"{folder}/memory.{name}": text for name, text in files.items()}


SYSTEMS = {
    "no cgroup": ("", "", {}, 0, (8_192 * MB, MACHINE)),
    "swap counts": ("", "", {}, 1_000_000, (9_216 * MB, MACHINE)),
    "v2 without a limit": ("0::/a", V2, v2("a", "max"), 0, (8_192 * MB, MACHINE)),
    "v2 above the machine": ("0::/a", V2, v2("a", 64 * GB), 0, (8_192 * MB, MACHINE)),
    "v2 in Docker": ("0::/", V2, v2(".", GB), 0, (800 * MB, CGROUP)),
    "v2, the parent's limit": ("0::/a/b", V2, v2("a", GB) | v2("a/b", 2 * GB), 0, (800 * MB, CGROUP)),
    "v2 with some swap": ("0::/", V2, v2(".", GB, 100 * MB), 1_000_000, (900 * MB, CGROUP)),
    "v2 outside its namespace": ("0::/../a", V2, v2(".", GB), 0, (8_192 * MB, MACHINE)),
    "v1 without a limit": ("4:memory:/", V1.format(top="/"), v1("memory", 2**63 - 4096), 0, (8_192 * MB, MACHINE)),
    "v1 beside v2": ("4:memory:/a\n0::/", V2 + V1.format(top="/"), v1("memory/a", GB), 0, (800 * MB, CGROUP)),
    "v1 in Docker": ("4:memory:/d/1", V1.format(top="/d/1"), v1("memory", GB, GB), 1_000_000, (800 * MB, CGROUP)),
}


@pytest.mark.parametrize("name", SYSTEMS)
def test_the_tightest_limit_counts(tmp_path, name):
    own, mounts, cgroups, swap_kb, expected = SYSTEMS[name]
    files = {"proc/self/cgroup": own, "proc/self/mountinfo": mounts}
    files["proc/meminfo"] = f"MemTotal: 16000000 kB\nMemAvailable:    8000000 kB\nSwapFree: {swap_kb} kB\n"
    for path, text in (files | {f"sys/fs/cgroup/{path}": text for path, text in cgroups.items()}).items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(f"{text}\n")
    room = Memory(tmp_path).shared()
    assert (room.free, room.where) == expected


def test_without_proc_the_physical_memory_counts_and_no_check_is_stopped(tmp_path):
    assert Memory(tmp_path).shared() is None
    assert Memory(tmp_path).room().free == os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def test_amounts():
    sizes = (0, 483 * MB, 999 * MB, 1_449 * MB, 23.4 * GB, 4_100 * GB)
    assert list(map(amount, sizes)) == ["0 MB", "480 MB", "1.0 GB", "1.4 GB", "23 GB", "4.1 TB"]


@pytest.fixture
def available(monkeypatch):
    """Say how many bytes a check may use."""
    reserve = Room(0, 0, "").reserve
    return lambda size: monkeypatch.setattr(Memory, "room", lambda _: Room(size + reserve, 0, MACHINE))


# Files.

OPERATIONS = 10_000


def entries(operations=OPERATIONS, *, read_every=2):
    """A counter; if it is read more seldom, a set."""
    added = 0
    for number in range(operations):
        is_read = number % read_every == read_every - 1
        added += not is_read
        seen = added if read_every == 2 else list(range(added * is_read))
        f, asked = ("read", None) if is_read else ("add", 1 if read_every == 2 else added - 1)
        for at, (kind, value) in enumerate((("invoke", asked), ("ok", seen if is_read else asked))):
            yield {"index": 2 * number + at, "time": number * 10**7, "process": 0, "type": kind, "f": f, "value": value}


def json_lines(ops):
    return msgspec.json.Encoder().encode_lines(ops)


def sheet(ops):
    rows = (f"0,{op['f']},{op['value']},ok,{op['time']},{op['time'] + 5},{'x' * 90}\n" for op in list(ops)[1::2])
    return "process,operation,value,outcome,start,end,remark\n" + "".join(rows)


FORMATS = {
    "JSON lines": json_lines,
    "one line": lambda ops: msgspec.json.encode(list(ops)),
    "indented": lambda ops: msgspec.json.format(msgspec.json.encode(list(ops))),
    "only completions": lambda ops: msgspec.json.format(msgspec.json.encode(list(ops)[1::2]), indent=8),
    "EDN": lambda ops: b"".join(edn_line(Op(**op)) for op in ops),
    "CSV": lambda ops: sheet(ops).encode(),
    "CSV in UTF-16": lambda ops: sheet(ops).encode("utf-16"),
}


@pytest.mark.parametrize("name", FORMATS)
def test_a_sample_shows_the_operations(name):
    source = Source.of(FORMATS[name](entries()), "file")
    assert source.size > memory_estimate.SMALL
    assert extent_of(source).operations == pytest.approx(OPERATIONS, rel=0.05)
    assert need_of_file(source, None) >= 0.95 * OPERATIONS * memory_estimate.OF_KINDS["counter"].operation
    assert bool(need_of_conversion(source)) == name.startswith("CSV")
    assert (source.warnings, source.assumed) == ([], [])


def test_a_sample_shows_reads_that_grow():
    text = json_lines(entries(5_000, read_every=20))
    assert extent_of(Source.of(text, "set")).numbers == pytest.approx(len(re.findall(rb"\d+", text)), rel=0.05)


@pytest.fixture(scope="module")
def packed(tmp_path_factory):
    path = tmp_path_factory.mktemp("memory") / "history.jsonl.gz"
    path.write_bytes(gzip.compress(json_lines(entries()), 1))
    return path


@pytest.mark.long
@pytest.mark.parametrize(
    ("size", "is_said", "is_too_much"), [(GB, False, False), (4 * MB, True, False), (MB, True, True)]
)
def test_an_estimate_is_said_and_decides_nothing(packed, capfd, available, *, size, is_said, is_too_much):
    available(size)
    assert invoke(["check", "--format", "json", str(packed)]) == ExitCode.VALID
    out, err = capfd.readouterr()
    assert json.loads(out)["warnings"] == []
    assert (bool(err), "2 MB" in err, amount(size) in err, "not finish" in err) == (*[is_said] * 3, is_too_much)


def test_convert_warns_of_a_spreadsheet(tmp_path, capfd, available, monkeypatch):
    available(0)
    monkeypatch.setattr(file_memory, "SMALL", 0)
    (tmp_path / "a.csv").write_text(sheet(entries(400)))
    assert invoke(["convert", str(tmp_path / "a.csv"), str(tmp_path / "a.jsonl")]) == ExitCode.VALID
    assert "a.csv needs about" in capfd.readouterr().err


# Runs.


def test_each_workload_has_a_profile():
    in_docker = {"placement", "schema", "storm", "table", "weak-reads"}
    assert WORKLOADS.keys() - memory_estimate.OF_WORKLOADS.keys() == in_docker


@pytest.mark.parametrize("workload", ["counter", "set"])
def test_the_advised_time_limit_fits_and_twice_as_much_does_not(available, workload):
    available(4 * GB)
    number, unit = re.search(r"--time-limit (\d+)(\w) would fit", forecast(run_of(workload, 24 * 3600))).groups()
    seconds = int(number) * {"s": 1, "m": 60, "h": 3600}[unit]
    assert forecast(run_of(workload, seconds)).endswith(MACHINE)
    assert "end early" in forecast(run_of(workload, 2 * seconds))
    assert forecast(run_of(workload, 60)) == ""


def run_of(workload, seconds, rate=100):
    return make_spec(workload, {}, time_limit=seconds, rate=rate)


def test_a_run_with_epochs_has_no_forecast():
    assert forecast(run_of("bank", 24 * 3600)) == ""


def test_a_dry_run_has_the_forecast(capsys):
    assert invoke(["run", "set", "--time-limit", "1h", "--nemesis", "none", "--dry-run"]) == ExitCode.VALID
    assert "needs about" in capsys.readouterr().err


def watched(tmp_path, ops, spec):
    """Return what the watch says, and why it ends the run. It stops at the first of them."""
    said, ended = [], []
    watch = MemoryWatch(spec, tmp_path / "history.jsonl", False, said.append, ended.append)
    with (tmp_path / "history.jsonl").open("wb", buffering=0) as file:
        for op in ops:
            file.write(json_lines([op]))
            watch.observe(Op(**op))
            if said or ended:
                break
    return said, ended


@pytest.mark.long
def test_the_projection_notices_that_the_reads_of_an_unknown_workload_grow(tmp_path, available):
    available(10**4 * GB)
    spec = run_of("withdraw", 8000, rate=0)
    assert forecast(spec) == ""
    (said,), ended = watched(tmp_path, entries(8_000, read_every=20), spec)
    final = 800_000**2 * 0.95 / 20 / 2 * memory_estimate.profile_of("withdraw").cost.number
    assert float(re.search(r"needs about (\d+) GB", said)[1]) * GB == pytest.approx(final, rel=0.15)
    assert ended == []


@pytest.mark.parametrize("case", ["main phase", "final phase", "turned off"])
def test_the_watch_ends_only_the_main_phase(tmp_path, available, monkeypatch, case):
    available(REPORT)
    monkeypatch.setattr(resources, "LEAST", 0)
    if case == "turned off":
        monkeypatch.setenv(memory_estimate.OFF, "1")
    ops = entries(3_500, read_every=20)
    if case == "final phase":
        ops = (op | {"ext": {"final": op["time"] > 10 * SECOND}} for op in ops)
    assert len(watched(tmp_path, ops, run_of("set", 100))[1]) == (case == "main phase")


@pytest.mark.long
def test_a_run_that_ends_early_is_judged_and_does_not_pass(tmp_path, available, monkeypatch, capsys):
    available(REPORT)
    monkeypatch.setattr(resources, "LEAST", 0)
    monkeypatch.setattr(resources, "SMALL", 20_000)
    code = invoke(["run", "set", "--seed", "1", "--nemesis", "none", "--format", "json", "--out", str(tmp_path)])
    results = json.loads(capsys.readouterr().out)
    assert code not in (ExitCode.VALID, ExitCode.ANOMALY)
    assert re.search(r"the main phase lasted only \d of 60 s", results["failure"])
    assert results["stage"] == "judged"


# Real limits.


@contextlib.contextmanager
def cgroup(limit):
    """Yield the shell command that enters a new cgroup below our own."""
    own = re.search(r"(?m):memory:/(.*)", Path("/proc/self/cgroup").read_text()) if sys.platform == "linux" else None
    if own is None or not os.access(parent := Path("/sys/fs/cgroup/memory", own[1]), os.W_OK):
        missing("a memory cgroup: run the tests as root on Linux with cgroups v1")
    (folder := parent / f"qq-memory-{os.getpid()}").mkdir()
    try:
        (folder / "memory.limit_in_bytes").write_text(str(limit))
        with contextlib.suppress(OSError):  # the kernel may not count swap
            (folder / "memory.memsw.limit_in_bytes").write_text(str(limit))
        yield f"echo 0 >{folder}/cgroup.procs"
        assert "oom_kill 0" in (folder / "memory.oom_control").read_text()
    finally:
        folder.rmdir()


def limited(prepare, *words):
    command = ["sh", "-ec", f'{prepare}; exec "$@"', "sh", sys.executable, "-m", "quorumquake", *map(str, words)]
    return subprocess.run([*command, "--format", "json"], capture_output=True, text=True, check=False, timeout=300)


@pytest.fixture(scope="module")
def large_set(tmp_path_factory):
    path = tmp_path_factory.mktemp("memory") / "set.jsonl"
    path.write_bytes(json_lines(entries(4_000, read_every=8)))
    return path


@pytest.mark.long
def test_a_check_stops_before_its_cgroup_is_full(large_set):
    with cgroup(130 * MB) as enter:
        done = limited(enter, "check", large_set)
    assert done.returncode == ExitCode.UNKNOWN
    assert CGROUP in done.stderr
    assert CGROUP in json.loads(done.stdout)["warnings"][-1]


@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux", reason="a limit on the address space: use Linux")
def test_a_check_in_a_small_address_space_is_unknown(large_set):
    done = limited("ulimit -v 190000", "check", large_set)
    assert done.returncode == ExitCode.UNKNOWN
    assert "ulimit -v" in done.stderr
