"""An outage follows splits, and a screen gives one length for it."""

import re

import msgspec
import pytest

from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.borders import BORDERS, Borders
from quorumquake.harness.records.costs import Costs, GroupCost
from quorumquake.harness.records.drill.table import DRILL_CHECKER
from quorumquake.harness.records.results import Results
from quorumquake.reports.words.faults import untabled_outage
from quorumquake.workloads.parts.registry import make_workload, workload_options
from tests.reports.drill.made import failover, row, table

SPLIT = """
scenario = 1
workload = "register"
seed = 1
time-limit = "22s"
faults = [
  { at = "1s", kind = "split", key = 5 },
  { at = "3s", kind = "leader-transfer", key = 5 },
  { at = "6s", for = "15s", kind = "kill", on = "kv2" },
]
"""


@pytest.mark.long
@pytest.mark.parametrize("load", [["--rate", "40", "--concurrency", "300"], []], ids=["many clients", "default"])
def test_the_outage_of_half_a_region_has_its_whole_length_and_no_other(tmp_path, capsys, load):
    (scenario := tmp_path / "split.toml").write_text(SPLIT)
    assert invoke(["run", "--scenario", str(scenario), "--out", str(tmp_path), *load]) == ExitCode.VALID
    screen = " ".join(capsys.readouterr().out.split())
    (length,) = re.findall(r"(?:outage took|succeeded for up to) ([\d.]+) s", screen)
    assert float(length) == pytest.approx(13.3, abs=0.5)  # the election ends after about 19.3 s


@pytest.mark.parametrize(("down", "is_shown"), [(12, False), (30, False), (3, True)])
def test_the_table_of_a_drill_or_a_lab_replaces_the_line_on_its_outage(down, is_shown):
    stats = Verdict("stats", True, details={"write_outage": {"begin_ns": 0, "end_ns": 9 * SECOND}})
    measured = row(down=failover(down))
    drill = Verdict(DRILL_CHECKER, True, details={"table": msgspec.to_builtins(table(measured))})
    costs = msgspec.to_builtins(Costs([GroupCost([1], 0, 40 * SECOND, 20, measured, None)]))
    for results in (Results(verdicts=[stats, drill]), Results(verdicts=[stats], costs=costs)):
        assert bool(untabled_outage(results)) == is_shown


@pytest.mark.parametrize("name", ["register", "bank", "payments", "table"])
def test_a_check_finds_the_borders_of_a_run_among_its_own_keys(tmp_path, name):
    ran, checked = (make_workload(name, workload_options(name, {}), run_id) for run_id in ("20270101-abc", "check"))
    borders, folder = Borders(ran), RunFolder(tmp_path)
    starts = [b"", b"a user's key", *ran.split_keys()]
    assert borders.change(starts, 1, 2) is None
    assert borders.change(None, 3, 4) is None
    BORDERS.append(folder, [borders.change([*starts[:-1], ran.keys()[1] + b"~"], 5, 6)])
    (change,) = Borders(checked).read(folder)
    assert (change.since, change.time) == (1, 6)
    assert (change.split, change.merged) == ([checked.keys()[1] + b"~"], [checked.split_keys()[-1]])


@pytest.mark.parametrize(("raw", "prefix"), [(False, b""), (True, b""), (False, b"x\0\0\7"), (True, b"r\0\0\7")])
def test_the_bounds_that_pd_reports_become_the_keys_of_clients(raw, prefix):
    api = PdApi.__new__(PdApi)
    api.access, api._key_prefix = Access(raw=raw), prefix
    assert api.decode(api.encode(b"qq/bank/12345678")) == b"qq/bank/12345678"
