"""Whatever happens after the verdict, the cluster is removed, and the run has all of its data or a reason."""

import asyncio
import contextlib
import signal
from types import SimpleNamespace

import pytest

from quorumquake.cluster.facilities import Facilities
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.history.kept_data import KeptData, describe_kept_data
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.run import held_cluster
from quorumquake.harness.run.held_cluster import HeldCluster


class Servers:
    """A cluster whose copy of the data ends as ``ending`` says, and whose removal gets a signal."""

    pd_addresses = ("pd",)
    run = staticmethod(asyncio.run)
    is_removed = False

    def __init__(self, ending):
        self.ending = ending

    def facilities(self):
        return Facilities(postpone_stop=self.postpone_stop, save_data=self.save_data)

    @contextlib.contextmanager
    def postpone_stop(self):
        yield
        signal.raise_signal(signal.SIGINT)
        self.is_removed = True

    async def save_data(self, folder):
        (folder / "pd1.tar.gz").touch()
        if self.ending == "fails":
            raise EnvironmentFailure("kv1 is gone")
        if self.ending == "signal":
            signal.raise_signal(signal.SIGINT)
        if self.ending in ("signal", "hangs"):
            await asyncio.Event().wait()
        return KeptData()


class BrokenFeature:
    async def after_check(self, results, history):
        raise EnvironmentFailure("no records")


@pytest.mark.parametrize(
    ("valid", "ending", "said"),
    [
        (False, "", "cluster restore"),
        (False, "fails", "kv1 is gone"),
        (False, "signal", "interrupted"),
        (False, "hangs", "took more"),
        (False, "option", "--no-keep-data"),
        (False, "campaign", "seen before"),
        (True, "", ""),
        ("unknown", "", ""),
    ],
)
def test_only_an_invalid_run_keeps_data_and_then_all_of_it(tmp_path, monkeypatch, valid, ending, said):
    monkeypatch.setattr(held_cluster, "STEP_S", 0)
    plan = SimpleNamespace(
        cluster=Servers(ending),
        spec=SimpleNamespace(no_keep_data=ending == "option"),
        why_keep_no_data=lambda _: "seen before" if ending == "campaign" else "",
    )
    folder = RunFolder(tmp_path)
    results = Results(valid=valid)
    with HeldCluster(plan, folder, Watcher()) as held:
        held.save_evidence([BrokenFeature()], results, None)
        assert not plan.cluster.is_removed
    assert plan.cluster.is_removed
    assert said in describe_kept_data(folder)
    assert folder.data.exists() == (said == "cluster restore")
    assert "no records" in results.warnings.pop()
    assert results == Results(valid=valid)
