"""A user's program: a long run, its incidents, and the graph of a history. All are new in the release."""

import sys

import quorumquake as qq


def long_run(folder):
    spec = qq.make_spec("append", seed=7, nemesis="none", time_limit="5s", epoch_size=100, out=folder)
    finished = qq.run(qq.plan_run(spec))
    assert finished.code == qq.ExitCode(0), finished.results
    assert len(qq.History.load(finished.folder.path).to_frame()) > 400


def incidents_and_graph(folder):
    spec = qq.make_spec("bank", seed=1, bug="skip-write-conflict", nemesis="none", time_limit="5s", out=folder)
    finished = qq.run(qq.plan_run(spec))
    assert finished.results.incidents
    assert all(isinstance(each, qq.Incident) for each in finished.results.incidents)
    assert {"ww", "rw"} <= {label for _, _, label in qq.dependency_graph(finished.folder.path).edges}


if __name__ == "__main__":
    long_run(sys.argv[1])
    incidents_and_graph(sys.argv[1])
