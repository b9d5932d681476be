"""Chooses the project that gets a bug report, by what the verdict blames, and has the headings of its issues."""

import re
from collections.abc import Mapping
from typing import Any, Final, Literal, NamedTuple

from quorumquake.checkers.anomalies import failing_option
from quorumquake.checkers.client_library import CLIENT_ANOMALY, CLIENT_CHECKERS
from quorumquake.checkers.library.mistakes import TAP
from quorumquake.checkers.run.server_exits import SERVERS
from quorumquake.checkers.stalls.checker import NAME as PROGRESS
from quorumquake.checkers.stalls.takeovers import NAME as TAKEOVER
from quorumquake.checkers.tidb.panics import PANICS
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.results import Results

Topic = Literal["versions", "machine", "steps", "expected", "happened"]
Headings = tuple[tuple[Topic, str], ...]  # a topic without a title goes on below the heading before it

TIKV_HEADINGS: Final[Headings] = (
    ("versions", "What version of TiKV are you using?"),
    ("machine", "What operating system and CPU are you using?"),
    ("steps", "Steps to reproduce"),
    ("expected", "What did you expect?"),
    ("happened", "What did happened?"),  # as the template has it
)
PD_HEADINGS: Final[Headings] = (
    ("steps", "What did you do?"),
    ("expected", "What did you expect to see?"),
    ("happened", "What did you see instead?"),
    ("versions", "What version of PD are you using (`pd-server -V`)?"),
    ("machine", ""),
)
TIDB_HEADINGS: Final[Headings] = (
    ("steps", "1. Minimal reproduce step (Required)"),
    ("expected", "2. What did you expect to see? (Required)"),
    ("happened", "3. What did you see instead (Required)"),
    ("versions", "4. What is your TiDB version? (Required)"),
    ("machine", ""),
)
LIBRARY_HEADINGS: Final[Headings] = (
    ("versions", "Versions of the library and the servers"),
    ("machine", ""),
    ("steps", "Steps to reproduce"),
    ("expected", "Expected result"),
    ("happened", "Actual result"),
)
_LIBRARIES: Final = frozendict({
    "client-go": "tikv/client-go",
    "client-rust": "tikv/client-rust",
    "tikv-client": "tikv/client-py",
})
_PD_NAME: Final = re.compile(r"pd\d+|.+-pd-[a-z0-9]+")  # of our containers, and of the pods of TiDB Operator


class Tracker(NamedTuple):
    """Where a bug report belongs.

    Attributes:
        project: its name.
        repository: its repository on GitHub; empty if we do not know it.
        headings: the headings of its issue template.
        doubt: what else may be to blame, if the run leaves the blame open.
    """

    project: str
    repository: str
    headings: Headings
    doubt: str = ""

    def advice(self) -> str:
        """Return a sentence on where to file the report."""
        place = f"at https://github.com/{self.repository}/issues" if self.repository else "with its maintainers"
        if self.doubt:
            return f"{self.project} or {self.doubt} may be to blame; if it is {self.project}, file the report {place}"
        return f"the report is about {self.project}: file it {place}"


TIKV: Final = Tracker("TiKV", "tikv/tikv", TIKV_HEADINGS)
PD: Final = Tracker("PD", "tikv/pd", PD_HEADINGS)
TIDB: Final = Tracker("TiDB", "pingcap/tidb", TIDB_HEADINGS)


def tracker_of(results: Results, anomaly: Anomaly, library: str, description: Mapping[str, Any]) -> Tracker:
    """Return the tracker for one anomaly of ``results``.

    ``library`` is the name of the run's client library, and ``description`` describes the run's cluster.
    """
    broken = results.broken_rule_of(anomaly)
    if failing_option(anomaly.name):  # an advisory finding may be in no verdict
        return TIKV._replace(doubt="the client library") if broken and broken.may_be_of_library else TIKV
    verdict = next(verdict for verdict in results.verdicts if anomaly in verdict.anomalies)
    if verdict.checker in (SERVERS, PANICS):
        return server_tracker(anomaly.about.node, description)
    # With other libraries than tikv-client, the servers may have lost the missing part of a commit.
    if verdict.checker in CLIENT_CHECKERS and (verdict.checker != CLIENT_ANOMALY or library == "tikv-client"):
        return library_tracker(library)
    if anomaly.name == "stalled-library":
        return library_tracker(library)
    if verdict.checker in (PROGRESS, TAKEOVER):  # the probes use no library
        is_of_members = anomaly.name == "stalled-agreement" and not anomaly.about.regions
        return PD if anomaly.name == "stalled-timestamps" or is_of_members else TIKV
    tracker = PD if results.workload == "tso" else TIKV
    if verdict.checker == "schema":
        tracker = TIDB if anomaly.recognised else TIDB._replace(doubt="TiKV")
    has_gaps = any(other.checker == TAP and other.assumed for other in results.verdicts)
    is_undecided = has_gaps or verdict.checker == CLIENT_ANOMALY or library == "tikv-client"
    return tracker._replace(doubt="the client library") if is_undecided else tracker


def library_tracker(library: str) -> Tracker:
    """Return the tracker of a client library."""
    return Tracker(printable(library, 60), _LIBRARIES.get(library, ""), LIBRARY_HEADINGS)


def server_tracker(node: str, description: Mapping[str, Any]) -> Tracker:
    """Return the tracker of a server's program. A hosts file can give a node any name, so its address counts first."""
    if re.fullmatch(r"tidb\d+", node):
        return TIDB
    tables = [description.get(name) for name in ("nodes", "advertised")]
    names = [node, *(table.get(node) for table in tables if isinstance(table, dict))]
    stores = description.get("stores")
    known = [store.get("address") if isinstance(store, dict) else store for store in stores or ()]
    if any(name in known for name in filter(None, names)):
        return TIKV
    if any(name in (description.get("pd") or ()) for name in filter(None, names)) or _PD_NAME.fullmatch(node):
        return PD
    return TIKV if re.fullmatch(r"kv\d+", node) else TIKV._replace(doubt="PD")
