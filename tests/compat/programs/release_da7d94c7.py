"""A user's program: the options of backups and storms, and the leaks of a stored run. All are new in the release."""

import gzip
import shutil
import sys
from pathlib import Path

import quorumquake as qq

IN_DOCKER = {"cluster": "docker", "client": "client-go"}


def options():
    spec = qq.make_spec("bank", backups=True, leaks="fail", nemesis="backup-storage", **IN_DOCKER)
    assert (spec.backups, spec.leaks, spec.system_name) == (True, "fail", "tikv")
    assert "--leaks fail" in spec.command_line()
    storm = qq.make_spec("storm", {"ranges": 4, "program": "split b; merge b c"}, **IN_DOCKER)
    assert storm.workload_options["ranges"] == 4


def leaks(folder):
    run = shutil.copytree(Path(__file__).parents[1] / "files/da7d94c7/leaks", Path(folder, "leaks"))
    for packed in run.glob("*.gz"):
        packed.with_suffix("").write_bytes(gzip.decompress(packed.read_bytes()))
    results, _ = qq.judge_run(qq.RunFolder(run))
    assert results.valid is True
    assert [each.name for each in results.leaks.found] == [
        "leaked-snapshots",
        "leaked-subscriptions",
        "leaked-replicas",
    ]
    assert results.only_reported() == results.leaks.found
    assert (results.leaks.released["replicas"], results.leaks.not_judged) == (["kv2"], {})
    assert results.leaks.peaks["threads"] == 90


if __name__ == "__main__":
    options()
    leaks(sys.argv[1])
