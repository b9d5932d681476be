"""Clusters of users go on working. They know only the public protocol, or build on a public cluster."""

import pytest

import quorumquake as qq

PROTOCOL = (
    *("name", "deterministic", "clock", "nodes", "faults", "pd_addresses"),
    *("run", "capabilities", "start", "stop", "store", "find_exits", "save_logs", "describe"),
)


class OnlyTheProtocol:
    def __init__(self, inner):
        for name in PROTOCOL:
            setattr(self, name, getattr(inner, name))


class Wrapper:
    def __init__(self, inner):
        self._inner = inner

    def __getattr__(self, name):
        return getattr(self._inner, name)


class Subclass(qq.SimCluster):
    def __init__(self, _inner):
        super().__init__(qq.Streams(3))


def test_the_protocol_asks_for_nothing_new():
    assert {name for name in vars(qq.Cluster) if not name.startswith("_")} == set(PROTOCOL)


@pytest.mark.parametrize("own", [OnlyTheProtocol, Wrapper, Subclass])
@pytest.mark.long
def test_a_run_on_the_cluster_of_a_user_is_valid(own, tmp_path):
    plan = qq.plan_run(qq.make_spec("bank", seed=3, time_limit="10s", nemesis="partition", rate=40, out=str(tmp_path)))
    plan.cluster = own(plan.cluster)
    finished = qq.run(plan)
    assert finished.code == qq.ExitCode.VALID
    assert (finished.folder.path / "reach.json").exists() == (own is not OnlyTheProtocol)
