"""A run in memory has the same history and the same verdict as a run with a folder."""

import msgspec
import pytest

from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.stored import judge


@pytest.mark.long
def test_a_run_in_memory_equals_one_with_a_folder(tmp_path):
    spec = make_spec(
        "append", bug="read-skips-lock", seed=5, time_limit="10s", rate=30, commit="mixed", out=str(tmp_path)
    )
    finished = run(plan_run(spec))
    results = judge(simulate_run(plan_run(spec)), spec)
    assert results.history_sha256 == finished.results.history_sha256
    for verdict in (*results.verdicts, *finished.results.verdicts):
        verdict.took_s = 0
    assert msgspec.json.encode(results.verdicts) == msgspec.json.encode(finished.results.verdicts)
