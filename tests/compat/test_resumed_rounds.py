"""A search of a released version continues with new rounds, and its tally keeps its fields."""

import gzip
import json
from collections import Counter
from pathlib import Path

import pytest

from quorumquake.harness.campaigns.tally import continued, read_tally, write_tally
from quorumquake.harness.config.command_options import FIXED_IN_ROUNDS
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.summary import summarise_search
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally
from quorumquake.harness.stored.searches import TALLY
from tests.compat.test_searches_and_evidence import as_json, is_kept, renamed

FILES = Path(__file__).parent / "files"
TALLIES = {
    "61a251f0": (FILES / "61a251f0/search" / TALLY).read_bytes(),
    "fb8234cf": gzip.decompress((FILES / "fb8234cf/tally.json.gz").read_bytes()),
}


def resumed(folder):
    return continued(folder, RoundsTally, FIXED_IN_ROUNDS, read_tally(folder, RoundsTally).code_named())


@pytest.mark.parametrize("release", TALLIES)
def test_a_resumed_search_repeats_no_round_and_keeps_counting(tmp_path, release):
    (tmp_path / TALLY).write_bytes(TALLIES[release])
    before = resumed(tmp_path)
    for _ in range(12):
        tally = resumed(tmp_path)
        recipe = draw_next(tally)
        assert recipe not in [each.recipe for each in tally.rounds]
        tally.rounds.append(Round(tally.drawn, recipe, ExitCode.VALID, testing_s=90))
        write_tally(tmp_path, tally)
    written = json.loads((tmp_path / TALLY).read_text())
    new = Counter(each.recipe.sort for each in tally.rounds[-12:])
    assert new.keys() >= {"single-requests", "programs"}
    assert written["drawn"] == before.drawn + 12
    for sort in ("bank", "outage"):
        assert written["sorts_drawn"][sort] == before.sorts_drawn[sort] + new[sort]


def test_a_tally_keeps_its_fields_and_each_finding_its_command(tmp_path):
    (tmp_path / TALLY).write_bytes(TALLIES["fb8234cf"])
    tally = resumed(tmp_path)
    assert is_kept(renamed(json.loads(TALLIES["fb8234cf"])), as_json(tally))
    repeats = {each.name: each.repeat for each in summarise_search(Path("old"), tally, ExitCode.ANOMALY).findings}
    assert repeats["stalled-replica"] == "quorumquake run --scenario old/20270102T060410Z-round5/scenario.toml"
    assert repeats["stuck-call"].startswith("quorumquake fuzz old/20270102T060729Z-round6/finding-1/program.json --")
