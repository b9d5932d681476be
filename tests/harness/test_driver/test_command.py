"""`test-driver` passes a sound driver, and names the rule that each planted fault breaks."""

import asyncio
import json
import shlex
import socket
import sys
from pathlib import Path

import msgspec
import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.test_driver import link
from quorumquake.harness.test_driver.required import WITHOUT_CLUSTER
from quorumquake.harness.test_driver.suite import OPTIONAL_WORDS, RAW_CALLS, TESTS, TRANSACTIONS, ContractSuite
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.test_driver.views import contract_document
from tests.support import memory_driver

SOURCE = Path(memory_driver.__file__).read_text()
HELLO = "settings.update(request)"
ANSWER = "send(request, answer(request))"
FAILS = (ANSWER, 'send(request, {"error": "unavailable"})')


def driver(right="", wrong=""):
    """Return the command of the driver in memory, with a piece replaced."""
    assert not right or SOURCE.count(right) == 1
    path = f"import sys; sys.path.append({str(Path(msgspec.__file__).parents[1])!r})\n"
    return [sys.executable, "-S", "-c", path + SOURCE.replace(right, wrong)]


def run_one(name, command, serves=None):
    suite = ContractSuite(command, {test.name: "not now" for test in WITHOUT_CLUSTER if test.name != name})
    suite.result.can = list(OPTIONAL_WORDS)
    tests = [test for test in (*TRANSACTIONS, *RAW_CALLS) if test.name == name]
    asyncio.run(suite.run(tests, {"pd": ["memory"]}, serves) if tests else suite.run_without_cluster())
    suite.result.conclude()
    return suite.result


def run_all(command, **excluded):
    suite = ContractSuite(command, excluded)
    assert asyncio.run(suite.run_without_cluster())
    asyncio.run(suite.run((*RAW_CALLS, *TRANSACTIONS), {"pd": ["memory"]}))
    suite.result.conclude()
    return suite.result


@pytest.mark.long
def test_a_sound_driver_passes_all_tests_and_sees_only_keys_with_the_prefix():
    keys = '[*request.get("keys", []), *(write["key"] for write in request.get("writes", []))]'
    bounds = '[request[name] for name in ("start", "end") if "scan" in request["op"]]'
    result = run_all(
        driver(ANSWER, f'assert all(key.startswith(b"qq/driver/") for key in {keys} + {bounds}); {ANSWER}')
    )
    assert (result.failed, result.left_out, result.exit_code) == ([], {}, ExitCode.VALID)
    assert set(result.passed) == {"hello", "lazy-connection", *(test.name for test in TESTS)}


@pytest.mark.long
def test_all_that_was_not_tested_is_named():
    result = run_all(driver(" snapshot lock", " snapshots lock"), pessimistic="--without")
    assert result.not_claimed == ["snapshot", "tls", "keyspace"]
    assert set(result.left_out) == {"snapshots", "stale", "pessimistic", "lock-wait", "fair"}
    assert "pessimistic, lock-wait, fair (--without)" in screen_text(contract_document(result))


CONNECT = 'import socket; pd = "pd" in request and socket.create_connection(request["pd"][0].split(":"))'
FAULTS = [  # the test, a piece of the driver, its replacement, and a part of the report
    ("hello", HELLO, 'print("starting", flush=True)', 'begins with b"starting'),
    ("hello", 'to_bytes(4, "big")', 'to_bytes(4, "little")', "big-endian"),
    ("hello", "**reply}])", "**reply}][0])", "got: a frame with {id: 2"),
    ("hello", HELLO, 'sys.exit("a panic")', "got: it exited with code 1 stderr: a panic"),
    ("hello", HELLO, 'request["pd"]', "KeyError"),
    ("lazy-connection", HELLO, CONNECT, "connects to nothing"),
    ("hello", '"version": 1', '"version": 2', "expected: {version: 1}"),
    ("time-limit", '"unavailable"', '"timeout"', "`error` is one of"),
    ("timestamp", '{"ts": next(clock)}', '{"ts": float(next(clock))}', "`ts` is an unsigned integer"),
    ("timestamp", '{"ts": next(clock)}', '{"ts": int(float(next(clock)))}', "all 64 bits"),
    ("timestamp", ANSWER, f"{ANSWER}; {ANSWER}", "exactly one reply"),
    ("commit", "[seen.get(key) for", '[seen.get(key, b"") for', 'expected: {values: [b"1", b"2", nil]}'),
    ("commit", "[seen.get(key) for", '["YQ==" for', "a list of bin"),
    ("commit", '"start_ts": txn["ts"], ', "", "has its `start_ts`"),
    ("start-and-commit-ts", "commits[-1][0]", 'txn["ts"]', "the timestamp of the commit"),
    ("order-of-values", 'request.get("keys", [])', 'sorted(request.get("keys", []))', "in their order"),
    ("own-writes", 'request.get("writes", [])', 'request.get("writes", [])[::-1]', "applied in order"),
    ("isolation", 'state(txn["ts"])', "state()", "sees no later commit"),
    ("rollback", "return {}", "return commit(txn)", "discards"),
    ("conflict", '"write-conflict"', '"aborted"', "is `write-conflict`"),
    ("conflict", '"write-conflict"', '"write-conflict", "start_ts": 0', "also with an error"),
    ("binary-keys", '[write["key"]]', '[write["key"].rstrip(bytes(1))]', "any bytes"),
    ("large-values", 'write.get("value")', 'write["value"][:65535]', "(65,535 bytes)"),
    ("batched-frames", '"big"))):', '"big")))[::-1]:', "in one frame"),
    ("ids", 'request["id"]', 'request["id"] % 2**32', "with that `id`"),
    ("unknown-fields", "return commit(txn)", 'return {"error": "refused"}', "ignores fields"),
    ("unknown-operation", '{"error": "refused"}', "{}", "is `refused`"),
    ("commit-time-limit", '"commit_ts": commits[-1][0]', '"error": "unavailable"', "is `undetermined`"),
    ("close", 'if op == "begin":', 'if op == "close": txns.clear()\n    if op == "begin":', 'sent: {op: "commit"'),
    ("insert", 'txn.get("exists")', "False", "is `key-exists`"),
    ("scan", "<= key <", "<= key <=", "`start <= key < end`"),
    ("scan-reverse", '"reverse" in request["op"]', "False", "falling order"),
    ("snapshot", 'state(request["ts"])', "state()", "at that timestamp"),
    ("lock", ', *txn["locks"]', "", "also locks"),
    ("pessimistic", "state() |", 'state(txn["ts"]) |', "newest committed value"),
    ("lock-wait", "is not txn", "is None", "locks its keys now"),
    ("raw-cas", 'request.get("expected")', 'request.get("expected", b"")', "expected: {swapped: true}"),
]
HANGS = [
    ("time-limit", 'request["timeout_ms"] / 4000', "600", "within `timeout_ms`"),
    ("concurrency", ".start()", ".run()", "concurrently"),
    ("end-of-input", "os._exit(0)", "threading.Event().wait()", "exits when its input ends"),
]


@pytest.mark.long
@pytest.mark.parametrize("fault", FAULTS + HANGS, ids=lambda fault: fault[0])
def test_a_planted_fault_is_reported_with_its_rule(fault, monkeypatch):
    name, right, wrong, words = fault
    if fault in HANGS:
        monkeypatch.setattr(link, "GRACE_S", 0.05)
    result = run_one(name, driver(right, wrong))
    assert ([failed.test for failed in result.failed], result.exit_code) == ([name], ExitCode.ANOMALY)
    assert words in " ".join(screen_text(contract_document(result)).split())


@pytest.mark.long
@pytest.mark.parametrize(("is_certain", "code"), [(True, ExitCode.ANOMALY), (False, ExitCode.UNKNOWN)])
def test_an_error_blames_the_driver_only_if_the_cluster_certainly_serves(is_certain, code):
    assert run_one("timestamp", driver(*FAILS), lambda: asyncio.sleep(0, is_certain)).exit_code == code


def test_a_cluster_that_stops_serving_ends_the_tests():
    async def serves():
        raise EnvironmentFailure("no PD")

    with pytest.raises(EnvironmentFailure):
        run_one("timestamp", driver(*FAILS), serves)


@pytest.mark.long
def test_an_error_that_does_not_repeat_is_forgiven():
    first_time = 'return {"error": "unavailable"} if b"/1/" in min(txn["writes"]) else commit(txn)'
    assert run_one("commit", driver("return commit(txn)", first_time), lambda: asyncio.sleep(0, True)).passed


@pytest.fixture
def no_cluster():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield ["test-driver", "--cluster", f"pd://127.0.0.1:{closed.getsockname()[1]}"]


@pytest.mark.long
def test_an_unreachable_cluster_is_not_the_fault_of_the_driver(no_cluster, capsys):
    assert invoke([*no_cluster, "--driver", shlex.join(driver()), "--format", "json"]) == ExitCode.ENVIRONMENT
    result = json.loads(capsys.readouterr().out)
    assert (result["failed"], result["exit_code"]) == ([], 4)
    assert "PD" in result["failure"]


@pytest.mark.long
def test_a_program_that_is_no_driver_fails_without_a_cluster(no_cluster):
    assert invoke([*no_cluster, "--driver", "true"]) == ExitCode.ANOMALY


@pytest.mark.parametrize(
    ("words", "named"),
    [
        ([], "--driver"),
        (["--client", "tikv-client"], "client-rust"),
        (["--driver", "true", "--client", "client-go"], "--client"),
        (["--driver", "true", "--cluster", "sim"], "--cluster"),
        (["--driver", "true", "--without", "scna"], "'scan'"),
        (["--driver", shlex.join(driver()), "--keyspace", "pay"], "`keyspace`"),
    ],
)
@pytest.mark.long
def test_wrong_options_are_refused(no_cluster, words, named):
    with pytest.raises(UsageError, match=named):
        invoke([*no_cluster, *words])
