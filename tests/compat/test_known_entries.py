"""The entries that ``quorumquake known`` of c967d5a has drafted still cover the anomalies of the same scenarios."""

import pytest

from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.run.stored import judge
from tests.compat.conftest import HERE

DRAFTS = sorted((HERE / "files" / "known").glob("*.toml"))


@pytest.mark.long
@pytest.mark.parametrize("draft", DRAFTS, ids=lambda path: path.stem)
def test_drafted_entries_still_match(draft, tmp_path):
    file = tmp_path / "known.toml"
    file.write_text(draft.read_text().replace('link = ""', 'link = "#1"').replace('until = ""', "until = 2999-01-01"))
    spec = read_scenario(HERE.parent / "scenarios" / draft.name, {}).spec
    results = judge(simulate_run(plan_run(spec)), spec, known=read_known(file))
    assert [entry.text for entry in results.known if not entry.covers] == []
    assert results.accepted()
    assert results.valid is not False
