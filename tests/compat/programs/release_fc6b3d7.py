"""A user's program: checks of its own, and a table from a spreadsheet. Both are new in the release."""

import sys
from pathlib import Path

import quorumquake as qq


def find_large_reads(history):
    for op in history.ops():
        if op.type == qq.OK and op.f == "read" and op.value > 1:
            yield "too-large", [op.index], f"a read returned {op.value}"


def give_up(history):
    raise qq.Undecided("no read succeeded")


def own_checks():
    ops = [qq.Op(0, 0, 0, qq.INVOKE, "read"), qq.Op(1, 5, 0, qq.OK, "read", 2)]
    history = qq.History.from_ops(ops, qq.PlainEncoder())
    checkers = [qq.Invariant("small", find_large_reads), qq.Invariant("shy", give_up)]
    small, shy = qq.run_checks(checkers, history, qq.CheckContext())
    assert (small.valid, [each.name for each in small.anomalies]) == (False, ["too-large"]), small
    assert shy.valid == "unknown", shy


def table(folder):
    file = folder / "table.csv"
    file.write_text("Client;Operation;Key;Value;Start;End;Status\n1;write;x;1;0.1;0.2;ok\n2;read;x;1;0.3;0.4;ok\n")
    qq.assert_valid(file, "register", models=["linearizable"])


if __name__ == "__main__":
    own_checks()
    table(Path(sys.argv[1]))
