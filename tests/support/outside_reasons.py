"""The reasons outside our code for which a test repeats an unknown run on the stand-in.

The seed does not determine what real servers do. But a test that repeats every unknown run also passes with a defect
that spoils every second one. So each reason needs evidence from another program: a line in PD's log, or client-go's
own answer. To add a reason, find its cause in the folder of the run, and name the evidence here.
"""

import datetime as dt
import json
import re
import warnings
from collections.abc import Iterator

import msgspec
import pytest

from quorumquake.checkers.client_library import CLIENT_CHECKERS, CLIENT_ERRORS, FALSE_FAILURE
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.faults import faults_of, in_force
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.leaders import LEADERS, LeaderChange

RETRIES = 2
LEADERLESS_S = 20  # PD elects a leader within 10 s
# Of the run. On two cores, PD stayed below this up to a load average of 18. Barely valid runs had 5 to 21 %.
LATE_SHARE = 0.02

# PD's leader wakes every 50 ms, and logs a delay of more than 150 ms. Its etcd logs a sync of more than a second.
_LATE = re.compile(r'(?:"clock offset".* \[jet-lag|"slow fdatasync".* \[took)=(?:(\d+)m)?([\d.]+)(ms|s)\]')
# etcd has a leader, so the members reach each other, but that member does not campaign.
_WAITS_FOR_CAMPAIGN = re.compile(r"skip campaigning of pd leader.*\[etcd-leader-id=[1-9]")
_DEPOSED = re.compile(r"no longer a leader because lease has expired|etcd leader changed, resigns pd leadership")
# No outage explains these notes.
_NEVER_EXCUSED = re.compile(
    r"the checker crashed|could not carry out an operation|could not watch the servers|although no fault had"
)


def require_outside_reason(folder: RunFolder, output: str) -> None:
    """Warn that an unknown run is repeated, and why. Fail the test if its folder shows no reason outside our code."""
    verdicts = [each for each in read_results(folder).verdicts if each.valid is not True]
    notes = "\n".join(f"{each.checker}: {each.note}" for each in verdicts)
    pd = PdRecords(folder)
    outage = pd.without_leader() or pd.stalled()
    reasons = [_reason_for(each, outage) for each in verdicts]
    if not reasons or not all(reasons):
        pytest.fail(f"the run is unknown, and {folder.path} shows no reason outside our code:\n{notes}\n\n{output}")
    warn_of_retry("; ".join(dict.fromkeys(reasons)), notes)


def warn_of_retry(reason: str, details: str) -> None:
    """Emit the warning that pyproject.toml lets pass."""
    warnings.warn(f"a run is repeated, because {reason}:\n{details}", stacklevel=2)


def _reason_for(verdict: Verdict, outage: str) -> str:
    if verdict.checker == CLIENT_ERRORS and set(verdict.counts) == {FALSE_FAILURE}:
        return "client-go reported a failure for a commit that took effect (docs/findings.md)"
    return "" if verdict.checker in CLIENT_CHECKERS or _NEVER_EXCUSED.search(verdict.note) else outage


def trouble_without_faults(log: str) -> str:
    """Return what the log of a PD that has met no fault says of a stalled machine; empty if nothing."""
    if _DEPOSED.search(log):
        return "PD lost its leader without a fault"
    late_s = sum(map(_late_ns, _LATE.finditer(log))) / SECOND
    return f"the machine stalled PD for {late_s:.1f} s" if late_s >= 1 else ""


class PdRecords:
    """What a run folder says of PD while no fault was in force on any of its members."""

    def __init__(self, folder: RunFolder) -> None:
        history = History.load(folder.path)
        self._folder = folder
        self._end_ns = int(history.time[-1]) if history.n else 0
        self._faults = [fault for fault in faults_of(history) if any("pd" in node for node in fault.targets)]
        self._logs = sorted(folder.logs.glob("*pd*.log"))

    def without_leader(self) -> str:
        """Return the reason if no member campaigned for a long time; docs/findings.md describes this defect of PD."""
        lines = LEADERS.path(self._folder).read_bytes().splitlines() if LEADERS.path(self._folder).exists() else []
        changes = [each for line in lines if (each := msgspec.json.decode(line, type=LeaderChange)).what == "pd"]

        def leader_at(time: int) -> str | None:
            return next((each.node for each in reversed(changes) if each.time <= time), None)

        seconds = {
            time // SECOND
            for time, _ in self._find(_WAITS_FOR_CAMPAIGN)
            if leader_at(time) is None and not in_force(self._faults, time, time)
        }
        return f"PD had no leader for {len(seconds)} s without a fault" if len(seconds) >= LEADERLESS_S else ""

    def stalled(self) -> str:
        """Return the reason if PD, which needs little, had to wait for a processor or for the disk."""
        delays = [(time, _late_ns(found)) for time, found in self._find(_LATE)]
        # A pause or a wrong clock also makes PD late, and it logs that a moment after the fault.
        late_ns = sum(late for time, late in delays if not in_force(self._faults, time - late - SECOND, time))
        is_stalled = late_ns > LATE_SHARE * self._end_ns
        return f"the machine stalled PD for {late_ns / SECOND:.1f} s" if is_stalled else ""

    def _find(self, pattern: re.Pattern[str]) -> Iterator[tuple[int, re.Match[str]]]:
        """Yield the matches in PD's logs during the history, with their times in ns since its start."""
        for log in self._logs:
            origin_ns = json.loads(self._folder.origin.read_text())["epoch_ns"]
            for line in log.read_text(errors="replace").splitlines():
                if found := pattern.search(line):
                    time = round(dt.datetime.fromisoformat(line.split()[0]).timestamp() * SECOND) - origin_ns
                    if 0 <= time <= self._end_ns:
                        yield time, found


def _late_ns(found: re.Match[str]) -> int:
    minutes, number, unit = found.groups()
    return round((60 * int(minutes or 0) + float(number) / (1000 if unit == "ms" else 1)) * SECOND)
