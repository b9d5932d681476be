"""A run that an error ends names the error in its results and its report, also after a new check."""

import json

import pytest

from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.time import SECOND


@pytest.mark.long
def test_the_report_names_the_exception(tmp_path, monkeypatch):
    start = SimCluster.start

    async def start_and_break_later(cluster, *arguments):
        await start(cluster, *arguments)
        cluster.clock.after(SECOND, {}.pop, "<lock>")

    monkeypatch.setattr(SimCluster, "start", start_and_break_later)
    words = ["run", "register", "--seed", "1", "--nemesis", "none", "--out", str(tmp_path)]
    assert guarded(lambda: invoke(words)) == ExitCode.INTERNAL
    run = tmp_path / "register" / "latest"
    assert "internal error: KeyError: &#39;&lt;lock&gt;&#39;" in (run / "report.html").read_text()
    assert guarded(lambda: invoke(["check", str(run)])) == ExitCode.UNKNOWN
    assert json.loads((run / "results.json").read_text())["failure"].startswith("internal error: KeyError: '<lock>'")
