"""A user's program: a run with the change feed, and the options of Raft. Both are new in the release."""

import sys

import quorumquake as qq


def change_feed(folder):
    spec = qq.make_spec("bank", seed=7, nemesis="none", time_limit="5s", change_feed=True, out=folder)
    finished = qq.run(qq.plan_run(spec))
    assert not finished.got_signal
    assert {each.checker: each.valid for each in finished.results.verdicts}["change-feed"] is True


def raft_options():
    spec = qq.make_spec("bank", cluster="docker", client="client-go", nemesis="raft", kv=5, replicas=5, tick_ms=200)
    assert (spec.docker.replicas, spec.docker.tick_ms, spec.no_keep_data) == (5, 200, False)
    assert "--tick-ms 200" in spec.command_line()


if __name__ == "__main__":
    change_feed(sys.argv[1])
    raft_options()
