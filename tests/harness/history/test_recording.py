"""Histories that users record in their own test code: from threads, tasks and processes, also when some are killed."""

import asyncio
import json
import multiprocessing
import os
import signal
import sqlite3
import subprocess
import sys
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from threading import Barrier

import pytest

import quorumquake as qq
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError

ROOT = Path(__file__).parents[3]


@pytest.fixture
def path(tmp_path):
    return tmp_path / "history.jsonl"


def entries(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


def outcomes(path):
    return [(entry["process"], entry["type"]) for entry in entries(path)]


def judge(path, kind=None):
    return qq.judge_file(path, kind)[0]


class Bank:
    """Three accounts in a database. With a ``pause`` between reading and writing, transfers are not atomic."""

    def __init__(self, path, pause=None):
        self.path = path
        self.pause = pause
        with closing(self.connect()) as database:
            database.execute("CREATE TABLE IF NOT EXISTS accounts (name TEXT PRIMARY KEY, balance INTEGER)")
            database.execute("INSERT OR IGNORE INTO accounts VALUES ('a', 1000), ('b', 1000), ('c', 1000)")

    def connect(self):
        database = sqlite3.connect(self.path, timeout=60, isolation_level=None)
        database.execute("PRAGMA synchronous = OFF")
        return database

    def balances(self):
        with closing(self.connect()) as database:
            return dict(database.execute("SELECT name, balance FROM accounts"))

    def transfer(self, source, target, amount):
        with closing(self.connect()) as database:
            if not self.pause:
                database.execute("BEGIN IMMEDIATE")
            balances = dict(database.execute("SELECT name, balance FROM accounts"))
            if self.pause:
                self.pause()
            for name, balance in ((source, balances[source] - amount), (target, balances[target] + amount)):
                database.execute("UPDATE accounts SET balance = ? WHERE name = ?", (balance, name))
            if not self.pause:
                database.execute("COMMIT")


def use_bank(history, bank, worker, operations=20):
    for number in range(operations):
        with history.operation("read") as op:
            op.value = bank.balances()
        value = {"from": "abc"[worker % 3], "to": "abc"[(worker + 1 + number % 2) % 3], "amount": 1 + number % 3}
        with history.operation("transfer", value):
            bank.transfer(*value.values())


# Workers.


@pytest.mark.long
def test_threads_record_a_history_that_the_command_line_judges(path, tmp_path, capsys):
    with qq.record(path) as history, ThreadPoolExecutor(8) as pool:
        bank = Bank(tmp_path / "bank.db")
        for done in [pool.submit(use_bank, history, bank, worker) for worker in range(8)]:
            done.result()
    assert len({process for process, _ in outcomes(path)}) <= 8
    assert invoke(["check", str(path)]) == ExitCode.VALID
    assert "bank-totals history" in " ".join(capsys.readouterr().out.split())
    assert invoke(["report", str(path)]) == ExitCode.VALID
    assert Path(capsys.readouterr().out.strip()).read_text().startswith("<!doctype html>")


@pytest.mark.long
@pytest.mark.parametrize("start", ["spawn", "fork"])
def test_processes_record_into_one_file(start, path, tmp_path):
    bank = Bank(tmp_path / "bank.db")
    context = multiprocessing.get_context(start)
    with qq.record(path) as history:
        workers = [context.Process(target=use_bank, args=(history, bank, worker)) for worker in range(2)]
        for worker in workers:
            worker.start()
        use_bank(history, bank, 2)
        for worker in workers:
            worker.join()
            assert worker.exitcode == 0
    assert len(entries(path)) == 3 * 20 * 4
    assert len({process for process, _ in outcomes(path)}) == 3
    assert judge(path).valid is True


def test_tasks_are_different_workers(path):
    async def use(history, element):
        for again in range(3):
            with history.operation("add", f"{element}.{again}"):
                await asyncio.sleep(0)

    async def main(history):
        with history.operation("add", "outer"):
            await asyncio.gather(*(use(history, element) for element in range(5)))
        with history.operation("read") as op:
            op.value = ["outer", *(f"{element}.{again}" for element in range(5) for again in range(3))]

    with qq.record(path) as history:
        asyncio.run(main(history))
    assert {process for process, _ in outcomes(path)} == set(range(6))
    assert outcomes(path)[-1] == (0, "ok")
    assert judge(path, "set").valid is True


KILLED = """
import sys
import quorumquake as qq

with qq.record(sys.argv[1], join=True) as history:
    for number in range(int(sys.argv[2]), 10**9, 10):
        with history.operation("add", number):
            print(number, flush=True)
"""


@pytest.mark.long
def test_killed_processes_leave_operations_of_unknown_outcome(path):
    command = [sys.executable, "-c", KILLED, path]
    with ExitStack() as stack:
        children = [
            stack.enter_context(subprocess.Popen([*command, str(first)], stdout=subprocess.PIPE, text=True, cwd=ROOT))
            for first in range(1, 4)
        ]
        for child in children:
            for _ in range(100):
                child.stdout.readline()
            child.send_signal(signal.SIGKILL)
        printed = [int(line) for child in children for line in child.stdout.read().splitlines()]
    with qq.record(path, join=True) as history, history.operation("add", 0):
        pass
    done = qq.History.load(path)
    assert set(printed) <= {op.value for op in done.ops() if op.type == "invoke"}
    assert int((done.pair < 0).sum()) <= 3
    assert judge(path, "set").valid == "unknown"  # no operation read the set


def test_the_incomplete_line_of_a_killed_process_is_removed(path):
    with qq.record(path) as history:
        with history.operation("add", 1):
            pass
        with path.open("ab") as file:
            file.write(b'{"index":2,"time":')
        with history.operation("add", "x" * 10_000):
            pass
        with path.open("ab") as file:
            file.write(b'{"index":4,"time":')
    with qq.record(path, join=True) as history, history.operation("add", 3):
        pass
    assert [entry["index"] for entry in entries(path)] == list(range(6))


def test_a_fork_is_another_process_and_leaves_open_operations_to_its_parent(path):
    with qq.record(path) as history:
        with history.operation("add", 1), history.operation("add", 2):
            pass
        with history.operation("add", 0):
            child = os.fork()
        with history.operation("add", 3 if child else 4):
            pass
        if not child:
            os._exit(0)
        assert os.waitpid(child, 0)[1] == 0
    assert (qq.History.load(path).pair >= 0).all()
    processes = {entry["value"]: entry["process"] for entry in entries(path)}
    assert processes[4] not in {processes[0], processes[1], processes[2], processes[3]} == {0, 1}


# Outcomes.


def test_the_invocation_is_in_the_file_before_the_block_starts(path):
    with qq.record(path) as history, history.operation("write", 1) as op:
        [entry] = entries(path)
        assert (entry["type"], entry["f"], entry["value"]) == ("invoke", "write", 1)
        op.value = 2
    assert entries(path)[1]["value"] == 2


def test_an_exception_means_that_the_outcome_is_unknown(path):
    with qq.record(path, failures=(KeyError,)) as history:
        for error, outcome in (
            (TimeoutError("5 s \udc80"), "info"),
            (KeyError("a"), "fail"),
            (KeyboardInterrupt(), "info"),
        ):
            with pytest.raises(type(error)), history.operation("write", 1):
                raise error
            last = entries(path)[-1]
            assert (last["type"], last["error"][0]) == (outcome, type(error).__name__)
        with pytest.raises(TimeoutError), history.operation("write", 1) as op:  # noqa: PT012
            op.fail("refused")
            raise TimeoutError
        with history.operation("write", 1) as op:
            op.info("timeout")
    assert outcomes(path)[1::2] == [(0, "info"), (2, "fail"), (2, "info"), (6, "fail"), (6, "info")]


def test_values_without_json_are_errors_and_exceptions_of_the_block_are_not_replaced(path):
    with qq.record(path) as history:
        with pytest.raises(UsageError, match="'write' cannot be recorded"), history.operation("write", object()):
            pytest.fail("the block must not start")
        with pytest.raises(UsageError, match="'read' cannot be recorded"), history.operation("read") as op:
            op.value = object()
        with pytest.raises(TimeoutError), history.operation("read") as op:  # noqa: PT012
            op.value = object()
            raise TimeoutError
    assert outcomes(path) == [(0, "invoke"), (1, "invoke")]


# Files.


def test_a_new_recording_replaces_an_older_one_which_notices_it(path):
    old = qq.record(path)
    with old.operation("write", 1):
        pass
    with qq.record(path) as new, new.operation("write", 2):
        pass
    with pytest.raises(EnvironmentFailure, match="join=True"), old.operation("write", 3):
        pytest.fail("the block must not start")
    with pytest.raises(EnvironmentFailure, match="join=True"):
        old.close()
    assert [entry["value"] for entry in entries(path)] == [2, 2]
    with pytest.raises(UsageError, match="closed"), new.operation("write", 3):
        pytest.fail("the block must not start")


@pytest.mark.parametrize("join", [False, True])
@pytest.mark.parametrize("content", ["notes\n", '{"index":0,"time":0,"process":0,"type":"invoke","f":"read"}\n'])
def test_other_files_are_not_replaced(path, content, join):
    path.write_text(content)
    with pytest.raises(UsageError, match="choose another name"):
        qq.record(path, join=join)
    assert path.read_text() == content


def test_a_folder_that_does_not_exist_is_an_error(tmp_path):
    with pytest.raises(EnvironmentFailure, match="No such file"):
        qq.record(tmp_path / "missing" / "history.jsonl")


@pytest.mark.long
def test_recording_loads_no_heavy_library():
    heavy = ["docker", "matplotlib", "networkx", "pandas", "scipy"]
    code = f"import sys, quorumquake; quorumquake.record; print([name for name in {heavy} if name in sys.modules])"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, cwd=ROOT)
    assert done.stdout.strip() == "[]"


# Verdicts.


def documented_operations():
    """The table of operations in the documentation, by kind."""
    page = (ROOT / "docs/other-systems.md").read_text()
    kinds = defaultdict(list)
    for line in page.splitlines():
        cells = [cell.strip().strip("`") for cell in line.strip("|").split("|")]
        if cells[0] in qq.KINDS:
            kinds[cells[0]].append((cells[1], *(json.loads(cell or "null") for cell in cells[2:])))
    return kinds


@pytest.mark.parametrize("kind", sorted(set(qq.KINDS) - {"bank"}))
def test_the_documented_operations_of_each_kind_are_valid(kind, path):
    with qq.record(path) as history:
        for f, value, result in documented_operations()[kind]:
            with history.operation(f, value) as op:
                op.value = result or value
    results = judge(path)
    assert (results.kind, results.valid) == (kind, True)


@pytest.mark.long
def test_a_bank_without_transactions_fails_the_assertion(path, tmp_path):
    with qq.record(path) as history, ThreadPoolExecutor(2) as pool:
        bank = Bank(tmp_path / "bank.db", pause=Barrier(2).wait)
        for done in [pool.submit(use_bank, history, bank, worker, operations=2) for worker in range(2)]:
            done.result()
        use_bank(history, Bank(tmp_path / "bank.db"), 0)
    with pytest.raises(AssertionError, match=r"against\sthe\s3000") as failure:
        qq.assert_valid(path, total=3000)
    assert Path(str(failure.value).rpartition("report: ")[2]).read_text().startswith("<!doctype html>")


def test_an_unknown_verdict_fails_the_assertion(path):
    with qq.record(path) as history, history.operation("add", 1):
        pass
    with pytest.raises(AssertionError, match="unknown"):
        qq.assert_valid(path, "set")
