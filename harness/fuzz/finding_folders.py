"""Writes each finding of ``fuzz`` into a folder of its own."""

import contextlib
import itertools
import shutil
from pathlib import Path

import msgspec

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.checkers.fuzz.requests.judge import OTHER_BUILD
from quorumquake.cluster.tikv.clients.client_go.fuzz.interpreter import go_source
from quorumquake.cluster.tikv.clients.client_go.fuzz.sender import standalone_source
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.harness.records.fuzz.steps import Trace
from quorumquake.reports.fuzz.finding import FuzzFinding
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.words.known import draft_entry


class FindingFolders:
    """Gives each finding of a result a folder below ``parent``. A shrunk finding may replace an earlier one."""

    def __init__(self, parent: Path, result: FuzzResult, *, own_cluster: bool, keyspace: str) -> None:
        self._parent = parent
        self._result = result
        self._own_cluster = own_cluster
        self._keyspace = keyspace
        self._written = self._taken()

    def _taken(self) -> set[str]:
        return {finding.folder for finding in self._result.findings}

    def write(self, finding: FuzzFinding) -> None:
        """Write the files of a finding into the first folder that no other finding has."""
        paths = (str(self._parent / f"finding-{number}") for number in itertools.count(1))
        finding.folder = next(path for path in paths if path not in self._taken())
        self._written.add(finding.folder)
        write_finding(finding, own_cluster=self._own_cluster, keyspace=self._keyspace)

    def remove_replaced(self) -> None:
        """Remove the folders whose findings the result no longer has."""
        for folder in self._written - self._taken():
            shutil.rmtree(folder, ignore_errors=True)


def write_finding(finding: FuzzFinding, *, own_cluster: bool, keyspace: str = "") -> None:
    """Write the program of a finding into its folder, as JSON and in Go, and an entry for ``--known``."""
    folder = Path(finding.folder)
    with contextlib.suppress(OSError):  # writing the files says why
        folder.mkdir()
    write_whole(folder / "program.json", msgspec.json.format(msgspec.json.encode(finding.trace.program)) + b"\n")
    about = f"{finding.signature}. {finding.violation.explanation}"
    if finding.trace.program.requests:
        source = source_of(finding.trace, finding.violation, about, keyspace)
    else:
        source = go_source(finding.trace, finding.violation.steps, about, own_cluster=own_cluster)
    write_whole(folder / "main.go", source.encode())
    write_whole(folder / "known.toml", draft_entry(finding.anomaly, finding.signature).encode())


def source_of(trace: Trace, violation: Violation, about: str, keyspace: str) -> str:
    """Return a program that sends the requests of the build at fault, and looks for its answers to the marked steps."""
    ours, theirs = trace.outcomes, trace.against
    if violation.about == OTHER_BUILD and theirs:  # a crash has only the requests of its own build
        ours, theirs = theirs, ours
    numbered = [(step, sent) for step, outcome in enumerate(ours, start=1) for sent in outcome.sent]
    wrong = [place for place, (step, _) in enumerate(numbered) if step in violation.steps]
    if violation.rule == "feed-missing-write" and "wait" in trace.program.kinds and not violation.lacks_prewrite:
        wrong = []  # the program does not compare resolved timestamps, so it only prints them
    other = [sent for outcome in theirs for sent in outcome.sent]
    return standalone_source([sent for _, sent in numbered], wrong, about, keyspace=keyspace, other=other)
