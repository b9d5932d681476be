"""What 61a251f0 stored besides histories opens whole: a tally, a folder of ``fuzz``, a trace and MVCC records."""

import json
import re

import msgspec
import pytest

from quorumquake.harness.campaigns.tally import read_tally
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.summary import summarise_search
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.history.mvcc_records import read_captures
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.fuzz.steps import Program
from quorumquake.harness.stored.searches import TALLY
from quorumquake.reports.fuzz.result import FuzzResult
from tests.compat.conftest import call
from tests.support.searches import fuzz_page


def is_kept(stored, read):
    """Whether ``read`` has every value of ``stored``. It may have further fields."""
    if isinstance(stored, dict):
        return all(name in read and is_kept(value, read[name]) for name, value in stored.items())
    if isinstance(stored, list):
        return len(stored) == len(read) and all(map(is_kept, stored, read))
    return stored == read


def renamed(tally):
    """Return a stored tally of rounds with today's names, and without the fields that ``test_steps.py`` follows."""
    for name in ("schema_version", "outages", "outages_drawn", "banks_added"):
        tally.pop(name, None)
    for ended in tally["rounds"]:
        ended["recipe"]["theme"], ended["findings"] = ended["recipe"].pop("focus"), ended.pop("symptoms")
        for finding in ended["findings"]:
            if finding["name"] == "server-crash":
                del finding["signature"]
    return tally


def as_json(value):
    return json.loads(msgspec.json.encode(value))


@pytest.fixture
def stored(files):
    return files / "files" / "61a251f0"


def test_a_search_keeps_its_rounds_and_draws_the_next_one(stored):
    folder = stored / "search"
    tally = read_tally(folder, RoundsTally)
    assert is_kept(renamed(json.loads((folder / TALLY).read_text())), as_json(tally))
    summary = summarise_search(folder, tally, ExitCode.ANOMALY)
    assert summary.rounds == 25
    assert {"non-sequential", "server-crash", "stuck-call"} <= {finding.name for finding in summary.findings}
    following = draw_next(tally)
    assert following not in [each.recipe for each in tally.rounds]
    assert (tally.drawn, following.workload) == (26, "bank")  # it has had only one round


def test_a_folder_of_fuzz_keeps_its_finding(stored, tmp_path):
    folder = stored / "fuzz-crash"
    text = (folder / "fuzz.json").read_text()
    result = msgspec.json.decode(text, type=FuzzResult)
    assert is_kept(json.loads(text), as_json(result))
    assert "reader.rs:237" in fuzz_page(result)
    (finding,) = result.findings
    assert msgspec.json.decode((folder / "finding-1/program.json").read_text(), type=Program) == finding.trace.program
    entry = (folder / "finding-1/known.toml").read_text().replace('link = ""', 'link = "https://example.org/1"')
    (tmp_path / "known.toml").write_text(re.sub(r"until = .*", "until = 2999-01-01", entry))
    assert read_known(tmp_path / "known.toml")[0].describes("server-crash", finding.signature)


@pytest.mark.long
def test_a_run_keeps_its_trace_and_its_records(files, tmp_path):
    (path,) = files.glob("runs/61a251f0/register/*")
    folder = RunFolder(path)
    trace = RequestTrace(folder)
    assert len(trace.between(0, 10**13)) == 9_402
    assert trace.gaps() == []
    assert is_kept(json.loads(folder.records.read_text()), as_json(read_captures(folder)))
    done = call("bug-report", path, "--out", tmp_path)
    assert done.code == 0, done
