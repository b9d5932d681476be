"""Which runs may commit in the pipelined way. The Go program's own tests have the commits."""

import pytest

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.plan import make_spec, plan_run

REAL = {"cluster": "pd://127.0.0.1:1", "client": "client-go", "seed": 1}


@pytest.mark.parametrize(
    ("workload", "options", "message"),
    [
        ("bank", {}, "needs a real TiKV"),
        ("bank", {"cluster": "postgresql://127.0.0.1:1/db"}, "needs a real TiKV"),
        ("bank", REAL | {"client": "tikv-client"}, "add --client client-go"),
        ("bank", REAL | {"locks": "mixed"}, "use --locks optimistic"),
        ("cache", REAL, "cache uses others"),
    ],
)
def test_options_that_exclude_it(workload, options, message):
    with pytest.raises(UsageError, match=message):
        plan_run(make_spec(workload, commit="pipelined", **options))


def test_its_transactions_are_optimistic_and_mixed_commits_leave_it_out():
    def modes(commit):
        return vars(plan_run(make_spec("bank", commit=commit, **REAL)).workload)["modes"]

    assert (modes("pipelined").locks, modes("pipelined").commit) == (("optimistic",), ("pipelined",))
    assert "pipelined" not in modes("mixed").commit
