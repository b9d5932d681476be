"""``quorumquake bug-report``: writes the text and the archive of an issue. It sends nothing."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any, Final

from quorumquake.checkers.run.server_exits import CRASH
from quorumquake.cluster.tikv.feed_panics import feed_panic_notes
from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.history.run_folder import REPORT, RESULTS, SPEC, RunFolder, read_if_sound, write_whole
from quorumquake.harness.run.stored import check_of, write_report
from quorumquake.reports.bug_report.archive import ARCHIVE, pack_run
from quorumquake.reports.bug_report.clean_copy import SHRUNK_SCENARIO, CleanCopy
from quorumquake.reports.bug_report.facts import issue_facts
from quorumquake.reports.bug_report.markdown import issue_text
from quorumquake.reports.bug_report.trackers import TIKV, tracker_of
from quorumquake.reports.console import say, show
from quorumquake.reports.epoch_words import REPORTED, invalid_epochs
from quorumquake.reports.run_facts import store_versions
from quorumquake.reports.story.build import build_story
from quorumquake.reports.story.model import Story
from quorumquake.reports.wording import leading_anomaly

ISSUE: Final = "bug-report.md"


def write_bug_report(target: str, out: Path | None, *, with_cluster_details: bool) -> ExitCode:
    """Write the bug report of the run ``target`` into ``out`` or its own folder, and print the two paths.

    Raises:
        UsageError: the run has no finding on a real TiKV.
        EnvironmentFailure: the files cannot be written.
    """
    source = RunFolder.open(Path(target))
    spec = read_spec(source)
    results = read_results(source)
    if not spec.uses_library:
        raise UsageError("a bug report is for a run on a real TiKV, not on the simulation, SQL or a service")
    if results.stage != "judged":
        raise UsageError(f"the run {source.path} has no verdict; use `quorumquake check {source.path}` first")
    if not results.anomalies():
        raise UsageError("the run has no anomaly to report")
    out = out or source.path
    hides_cluster = not spec.cluster_choice.owned and not with_cluster_details
    try:
        out.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".bug-report-", dir=out) as scratch:
            copy = CleanCopy(source, Path(scratch, source.path.name), hides_cluster=hides_cluster)
            copy.fill(invalid_epochs(results)[:REPORTED])
            advice = _write_from_copy(copy, spec, out, results, _description(source))
    except OSError as error:
        raise EnvironmentFailure(f"cannot write to {out}: {error.strerror}; choose a folder with --out") from None
    show(f"{out / ISSUE}\n{out / ARCHIVE}")
    for sentence in advice:
        say(sentence)
    if hides_cluster:
        say("your cluster's logs, settings and bounds of regions are left out; --with-cluster-details adds them")
    say("nothing was sent. Read both files before you publish them: they have the names and addresses of the servers")
    return ExitCode.VALID


def _description(folder: RunFolder) -> dict[str, Any]:
    found = (read_if_sound(folder.spec, dict[str, Any]) or {}).get("description")
    return found if isinstance(found, dict) else {}


def _write_from_copy(copy: CleanCopy, spec: RunSpec, out: Path, whole: Results, cluster: dict[str, Any]) -> list[str]:
    """Write both files, and return advice on where to file them. Only that advice uses the uncleaned ``whole``."""
    for name in (SPEC, RESULTS):
        if name in copy.left_out:
            raise UsageError(f"a bug report needs the run's {name}, and cannot use it: {copy.left_out[name]}")
    results = read_results(copy.folder)
    story = _report_copy(copy, spec, results)
    position = story.anomaly if story else results.anomalies().index(leading_anomaly(results))
    anomaly = whole.anomalies()[position]
    tracker = tracker_of(whole, anomaly, spec.library.name if spec.library else spec.client, cluster)
    facts = issue_facts(copy, results, results.anomalies()[position])
    if facts.shrunk:
        copy.add(SHRUNK_SCENARIO, facts.shrunk.scenario)
    packed = pack_run(copy.folder.path, copy.names)
    write_whole(out / ARCHIVE, packed.content)
    write_whole(out / ISSUE, issue_text(facts, story, packed, copy.left_out, tracker.headings).encode())
    may_be_known = spec.change_feed and anomaly.name == CRASH and tracker.project == TIKV.project
    known = feed_panic_notes(store_versions(cluster.get("stores"))) if may_be_known else []
    return [tracker.advice(), *(f"compare the panic first: {note}" for note in known)]


def _report_copy(copy: CleanCopy, spec: RunSpec, results: Results) -> Story | None:
    """Give the copy its own ``report.html``, and return its story; None if its history cannot be read."""
    try:
        history = history_of(check_of(spec), copy.folder)
        write_report(copy.folder, history)
    except UsageError:
        copy.left_out[REPORT] = "a file that it needs is missing or damaged"
        return None
    copy.names.insert(0, REPORT)
    return build_story(copy.folder, results, history)
