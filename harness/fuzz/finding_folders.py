"""The folders of the findings of ``fuzz``."""

import itertools
import shutil
from pathlib import Path

from quorumquake.harness.fuzz.tally import write_finding
from quorumquake.reports.fuzz.finding import FuzzFinding
from quorumquake.reports.fuzz.result import FuzzResult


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
