"""A search of a released version continues with the rounds that fb8234cf draws, and its tally keeps its fields."""

import gzip
import json
from pathlib import Path

import pytest

from quorumquake.harness.campaigns.rounds.draw import draw_next
from quorumquake.harness.campaigns.rounds.summary import summarise_search
from quorumquake.harness.campaigns.rounds.tally import Round, RoundsTally
from quorumquake.harness.campaigns.tally import TALLY, continued, write_tally
from quorumquake.harness.config.command_options import FIXED_IN_ROUNDS
from quorumquake.harness.core.errors import ExitCode
from tests.compat.test_searches_and_evidence import as_json, is_kept
from tests.support.released_rounds import only_released_sorts

FILES = Path(__file__).parent / "files"
TALLIES = {
    "61a251f0": (FILES / "61a251f0/search" / TALLY).read_bytes(),
    "fb8234cf": gzip.decompress((FILES / "fb8234cf/tally.json.gz").read_bytes()),
}


def resumed(folder):
    return continued(folder, RoundsTally, FIXED_IN_ROUNDS, {})


@pytest.mark.parametrize(("release", "counters"), [("61a251f0", [37, 12, 0]), ("fb8234cf", [31, 5, 9])])
def test_a_resumed_search_draws_what_it_drew_before(tmp_path, monkeypatch, release, counters):
    only_released_sorts(monkeypatch)
    (tmp_path / TALLY).write_bytes(TALLIES[release])
    for line in (FILES / f"fb8234cf/rounds-after-{release}.jsonl").read_text().splitlines():
        tally = resumed(tmp_path)
        recipe = draw_next(tally)
        assert json.loads(line).items() <= as_json(recipe).items()
        tally.rounds.append(Round(tally.drawn, recipe, ExitCode.VALID, testing_s=90))
        write_tally(tmp_path, tally)
    written = json.loads((tmp_path / TALLY).read_text())
    assert [written[name] for name in ("drawn", "banks_added", "outages_drawn")] == counters


def test_a_tally_keeps_its_fields_and_each_finding_its_command(tmp_path):
    (tmp_path / TALLY).write_bytes(TALLIES["fb8234cf"])
    tally = resumed(tmp_path)
    assert is_kept(json.loads(TALLIES["fb8234cf"]), as_json(tally))
    repeats = {each.name: each.repeat for each in summarise_search(Path("old"), tally, ExitCode.ANOMALY).findings}
    assert repeats["stalled-replica"] == "quorumquake run --scenario old/20270102T060410Z-round5/scenario.toml"
    assert repeats["stuck-call"].startswith("quorumquake fuzz old/20270102T060729Z-round6/finding-1/program.json --")
