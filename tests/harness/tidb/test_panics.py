"""The panics that TiDB recovers in statements, from its log to the verdict."""

import json
from types import SimpleNamespace

import pytest

from quorumquake.checkers.tidb.panics import panic_in
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.tidb.panics import Panics

HEAD = "[2027/01/10 07:22:16.314 +00:00]"
# Shortened from the log of TiDB 8.5.8, after a DELETE during a change of LIST partitions.
TRACE = (
    r"\ngithub.com/pingcap/tidb/pkg/util.GetRecoverError\n\tgithub.com/pingcap/tidb/pkg/util/util.go:290"
    r"\nruntime.gopanic\n\truntime/panic.go:783\nruntime.goPanicIndex\n\truntime/panic.go:115"
    r"\ngithub.com/pingcap/tidb/pkg/table/tables.(*partitionedTable).locatePartitionCommon"
    r"\n\tgithub.com/pingcap/tidb/pkg/table/tables/partition.go:1456"
    r"\ngithub.com/pingcap/tidb/pkg/executor.(*DeleteExec).Next\n\tgithub.com/pingcap/tidb/pkg/executor/delete.go:63"
)
PLACE = " at github.com/pingcap/tidb/pkg/table/tables/partition.go:1456"
INDEX = "runtime error: index out of range [1] with length 1"
MEMORY = "[executor:8175]Your query has been cancelled due to exceeding the allowed memory limit"


def failed(error, sql="DELETE FROM t"):
    return f'{HEAD} [INFO] [conn.go:1222] ["command dispatched failed"] [conn=2] [sql="{sql}"] [err="{error}"]'


def in_loop(error):
    return f'{HEAD} [ERROR] [conn.go:1076] ["connection running loop panic"] [conn=2] [err="{error}"] [stack="{TRACE}"]'


@pytest.mark.parametrize(
    ("line", "panic"),
    [
        (failed(INDEX + TRACE), INDEX + PLACE),
        (failed(INDEX), INDEX),
        (f'{{"level":"INFO","message":"command dispatched failed","conn":2,"err":"{INDEX}{TRACE}"}}', INDEX + PLACE),
        (in_loop("should never happen"), "should never happen" + PLACE),
        (failed("[ddl:8214]Reorg worker panic"), "[ddl:8214]Reorg worker panic"),
        (failed(MEMORY + TRACE), ""),
        (in_loop(MEMORY), ""),
        (in_loop("Out Of Global Analyze Memory Limit!"), ""),
        (failed("[kv:9007]Write conflict", sql=r"SELECT '[err=\"runtime error: x\"]'"), ""),
        (failed("[kv:1062]Duplicate entry 'runtime error: x'"), ""),
        (f'{HEAD} [ERROR] [parse.go:83] ["handshake panic"] [conn=2] [packetData="x"]', ""),
    ],
)
def test_only_a_panic_that_tidb_did_not_intend_counts(line, panic):
    assert panic_in(line) == panic


def verdicts_on(tmp_path, **logs):
    folder = RunFolder(tmp_path)
    folder.logs.mkdir()
    folder.origin.write_text(json.dumps({"epoch_ns": 0}))
    for node, lines in logs.items():
        timed = (f"1970-01-01T00:00:{second:02}Z {line}\n" for second, line in enumerate(lines, start=1))
        (folder.logs / f"{node}.log").write_text("".join(timed))
    case = SimpleNamespace(is_whole=True, folder=folder, run_checker=lambda checker: checker.check(None, None))
    return Panics.amend(None, SimpleNamespace(verdicts=[]), case).verdicts


def test_equal_panics_of_all_servers_are_one_anomaly_at_the_time_of_the_first(tmp_path):
    logs = {"tidb1": ["start", failed(MEMORY), failed(INDEX + TRACE)], "tidb2": ["start", failed(INDEX + TRACE)]}
    (verdict,) = verdicts_on(tmp_path, **logs)
    (panic,) = verdict.anomalies
    assert (verdict.valid, panic.name, panic.about.node, panic.end_ns) == (
        False,
        "statement-panic",
        "tidb2",
        2 * SECOND,
    )


def test_a_run_without_tidb_gets_no_verdict_on_panics(tmp_path):
    assert not verdicts_on(tmp_path, kv1=[failed(INDEX)])
