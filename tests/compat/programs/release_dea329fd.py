"""A user's program: optional faults in a check of coverage, and raw keys. Both are new in the release."""

import sys

import quorumquake as qq


def optional_faults(folder):
    spec = qq.make_spec("bank", seed=7, nemesis="none", time_limit="5s", deep=True, out=folder)
    history = qq.run(qq.plan_run(spec)).history
    faults = {"requests": ["requests"]}
    strict, lenient = qq.Coverage(1, faults=faults), qq.Coverage(1, faults=faults, optional=["requests"])
    assert [each.valid for each in qq.run_checks([strict, lenient], history, qq.CheckContext())] == ["unknown", True]


def raw_keys():
    spec = qq.make_spec("raw", cluster="docker", client="client-go", nemesis="kill", api_version=2, vary_settings=True)
    assert (spec.uses_raw, spec.releases, spec.rate, spec.concurrency) == (True, ("v8.5.8",), 75, 10)
    assert "--api-version 2" in spec.command_line()


if __name__ == "__main__":
    optional_faults(sys.argv[1])
    raw_keys()
