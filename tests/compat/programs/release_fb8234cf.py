"""A user's program: a run with probes, and the options of small limits and rules. All are new in the release."""

import sys

import quorumquake as qq


def probes(folder):
    spec = qq.make_spec("bank", seed=7, nemesis="none", time_limit="5s", probes=True, only_new=True, out=folder)
    assert qq.run(qq.plan_run(spec)).results.valid is True


def servers():
    options = {"small_limits": "all", "debug_info": "drop", "kv_image": "localhost:5000/tikv", "version": "mine"}
    spec = qq.make_spec("bank", cluster="docker", client="client-go", nemesis="raft", broken_rules="fail", **options)
    assert (spec.docker.debug_info, spec.broken_rules, spec.releases) == ("drop", "fail", ("mine",))
    assert "--small-limits" in spec.command_line()


if __name__ == "__main__":
    probes(sys.argv[1])
    servers()
