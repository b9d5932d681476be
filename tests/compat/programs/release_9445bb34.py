"""A program for 9445bb34: it plans a run in Docker, runs payments on the simulation, and kills a store in a lab."""

import sys

import quorumquake as qq


def main(out):
    table = qq.make_spec("table", {"lookups": "off"}, cluster="docker", client="client-go", nemesis="kill")
    assert table.workload_options["lookups"] == "off"
    spec = qq.make_spec("payments", nemesis="none", time_limit=5, seed=1, out=out)
    assert qq.run(qq.plan_run(spec)).results.valid is True
    with qq.lab(seed=1, speed=20, out=out) as lab, lab.fault("kill", on="kv1"):
        lab.wait_for("leaders-left", on="kv1")
    assert lab.finished.results.valid is True


if __name__ == "__main__":
    main(sys.argv[1])
