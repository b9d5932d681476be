"""The pages name each group of faults that needs a local Docker engine."""

from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize("faults", ["clocks", "disks", "Raft messages"])
def test_the_limits_of_a_remote_engine_are_listed(faults):
    page = (ROOT / "docs/docker.md").read_text()
    assert faults in page.partition("## Remote engines")[2].partition("\n## ")[0]
    items = (ROOT / "README.md").read_text().split("\n- ")
    assert any(faults in item and "local Docker engine" in item for item in items)
