"""A program for 36b23853: it plans the workload ``table``, and runs payments on the simulation."""

import sys

import quorumquake as qq


def main(out):
    table = qq.make_spec("table", {"lookups": "off"}, cluster="docker", client="client-go", nemesis="kill")
    assert table.workload_options["lookups"] == "off"
    spec = qq.make_spec("payments", nemesis="none", time_limit=5, seed=1, out=out)
    assert qq.run(qq.plan_run(spec)).results.valid is True


if __name__ == "__main__":
    main(sys.argv[1])
