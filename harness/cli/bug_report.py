"""``quorumquake bug-report``: writes the text and the archive of an issue. It sends nothing."""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from quorumquake.checkers.run.server_exits import CRASH
from quorumquake.harness.check.findings import finding_of
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.cli.search_folders import open_anomalies
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.feature.rare_hooks import KnowsPanics
from quorumquake.harness.features.catalogue import recorded_checks
from quorumquake.harness.fuzz.tally import read_result
from quorumquake.harness.history.run_folder import REPORT, RESULTS, SPEC, RunFolder, write_whole
from quorumquake.harness.recorded_check import AdvisoryCheck
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.stored import features_of, shown_history
from quorumquake.harness.stored.results import RESULTS_FILE
from quorumquake.harness.stored.searches import RUNS_IN_MEMORY, kind_of_search, search_folder_at
from quorumquake.harness.stored.spec import read_description
from quorumquake.reports.bug_report.announce import Announcer, say_wrapped
from quorumquake.reports.bug_report.archive import ARCHIVE, pack_run
from quorumquake.reports.bug_report.clean_copy import SHRUNK_SCENARIO, CleanCopy
from quorumquake.reports.bug_report.facts import issue_facts
from quorumquake.reports.bug_report.known_bugs import known_advice
from quorumquake.reports.bug_report.markdown import IssueFacts, issue_text
from quorumquake.reports.bug_report.program import program_anomaly, program_facts, program_tracker
from quorumquake.reports.bug_report.trackers import TIDB, TIKV, Tracker, tracker_of
from quorumquake.reports.epochs.words import REPORTED, invalid_epochs
from quorumquake.reports.index.page import find_runs
from quorumquake.reports.run.story import build_story
from quorumquake.reports.story.model import Story
from quorumquake.reports.terminal.console import say
from quorumquake.reports.words.run_facts import store_versions
from quorumquake.reports.words.verdicts import leading_anomaly
lazy from quorumquake.reports.run.html import write_report

ISSUE: Final = "bug-report.md"
_NOT_REAL: Final = "a bug report is for a run on a real TiKV, not on the simulation, SQL or a service"
_CLUSTER_HIDDEN: Final = (
    "your cluster's logs, settings and bounds of regions are left out; --with-cluster-details adds them"
)
_NOT_SENT: Final = (
    "nothing was sent. Read both files before you publish them: they have the names and addresses of the servers"
)
_NAMED_RUNS: Final = 5  # in an error, at most


class _Written(NamedTuple):
    """A report whose files are written. ``advice`` says where to file it."""

    finding: Finding
    facts: IssueFacts
    advice: list[str]


def write_bug_report(target: str, out: Path | None, *, with_cluster_details: bool) -> ExitCode:
    """Write the bug report of a run, or one for each finding of a search, and print the paths of the files.

    The files go into ``out``, or else into the folder of the run or the finding.

    Raises:
        UsageError: there is no finding on a real TiKV.
        EnvironmentFailure: the files cannot be written.
    """
    search = search_folder_at(Path(target))
    folders = _folders_of_findings(search, Path(target)) if search else [_folder_of_run(Path(target))]
    announcer = Announcer(len(folders))
    hid_cluster = False
    for number, folder in enumerate(folders, start=1):
        place = folder if out is None else out if len(folders) == 1 else out / f"finding-{number}"
        report = _report_programs if search_folder_at(folder) else _report_run
        try:
            written = report(folder, place, announcer, with_cluster_details=with_cluster_details)
        except OSError as error:
            raise EnvironmentFailure(f"cannot write to {place}: {error.strerror}; choose a folder with --out") from None
        hid_cluster |= written.facts.hides_cluster
        announcer.announce(written.finding, written.facts.short_title, [place / ISSUE, place / ARCHIVE], written.advice)
    if hid_cluster:
        say_wrapped(_CLUSTER_HIDDEN)
    say_wrapped(_NOT_SENT)
    return ExitCode.VALID


def _folder_of_run(target: Path) -> Path:
    """Return the folder of a run. Raises UsageError, which names the runs to report if ``target`` has runs below it."""
    try:
        return RunFolder.open(target).path
    except UsageError:
        if not (runs := list(find_runs(target))):
            raise
    failed = sorted(printable(str(run.path), 300) for run in runs if _has_failed(run))
    listing = command_text("list", "runs", "--out", str(target))
    problem = f"{target} is not a run, but has {count(len(runs), 'run')} below it"
    if not failed:
        raise UsageError(f"{problem}, and none has anything to report; `{listing}` shows their verdicts")
    named = ", ".join(failed[:_NAMED_RUNS])
    raise UsageError(f"{problem}. Name one that is not valid or broke a rule: {named}; `{listing}` shows all")


def _has_failed(run: RunFolder) -> bool:
    """Return whether a run is not valid, or has a broken rule that is not accepted."""
    results = RESULTS_FILE.read_if_sound(run.results, Results)
    return results is None or results.valid is not True or bool(results.only_reported())


def _folders_of_findings(search: Path, target: Path) -> list[Path]:
    """Return the folder with the evidence for each anomaly of a search. Raises UsageError if there is none."""
    if kind_of_search(search) == RUNS_IN_MEMORY:
        raise UsageError(_NOT_REAL)
    if not (findings := open_anomalies(search, target)):
        raise UsageError(f"{target} has no anomaly to report, apart from any that --known or --only-new has accepted")
    kept = [each for each in findings if each.folder and Path(each.folder).is_dir()]
    if not kept:
        raise UsageError(f"{search} no longer has the folders of its findings")
    if missing := [each for each in findings if each not in kept]:
        for each in missing:
            say_wrapped(f"no report on {printable(each.label)}: its folder is missing")
        say("")
    return list(dict.fromkeys(Path(each.folder) for each in kept))


@contextlib.contextmanager
def _clean_copy(source: RunFolder, out: Path, *, hides_cluster: bool) -> Iterator[CleanCopy]:
    out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".bug-report-", dir=out) as scratch:
        yield CleanCopy(source, Path(scratch, source.path.resolve().name), hides_cluster=hides_cluster)


def _report_programs(folder: Path, out: Path, announcer: Announcer, *, with_cluster_details: bool) -> _Written:
    """Report the finding of ``fuzz`` in this folder, or in the folder of ``fuzz`` itself the crashes without one."""
    source = search_folder_at(folder) or folder
    result = read_result(source)
    finding = next((each for each in result.findings if Path(each.folder) == folder), None)
    loose = result.loose_crashes()
    if finding is None and not loose:
        raise UsageError(f"{folder} is not the folder of a finding of fuzz")
    hides_cluster = not parse_cluster(result.cluster).owned and not with_cluster_details
    tracker = program_tracker(result, finding)
    facts = announcer.with_own_title(program_facts(result, finding, hides_cluster=hides_cluster))
    with _clean_copy(RunFolder(source), out, hides_cluster=hides_cluster) as copy:
        copy.fill_from_fuzz(folder.name if finding else "")
        _write_files(copy, facts, None, tracker, out)
    about = finding.listed_as() if finding else Finding(CRASH, loose[0].signature, loose[0].sentence)
    return _Written(about, facts, [*known_advice([program_anomaly(finding)]), tracker.advice()])


def _write_files(copy: CleanCopy, facts: IssueFacts, story: Story | None, tracker: Tracker, out: Path) -> None:
    packed = pack_run(copy.folder.path, copy.names)
    write_whole(out / ARCHIVE, packed.content)
    write_whole(out / ISSUE, issue_text(facts, story, packed, copy.left_out, tracker.headings).encode())


def _report_run(folder: Path, out: Path, announcer: Announcer, *, with_cluster_details: bool) -> _Written:
    """Report the leading anomaly of a run."""
    source = RunFolder(folder)
    spec = read_spec(source)
    results = read_results(source)
    if not spec.uses_library:
        raise UsageError(_NOT_REAL)
    if results.stage != "judged":
        raise UsageError(f"the run {source.path} has no verdict; use `{command_text('check', source.path)}` first")
    if not results.anomalies() and not results.only_reported():
        raise UsageError("the run has no anomaly to report")
    hides_cluster = not spec.cluster_choice.owned and not with_cluster_details
    with _clean_copy(source, out, hides_cluster=hides_cluster) as copy:
        checks = recorded_checks()
        with_findings = {each.check for each in results.advisories() if each.found}
        leading = [each.record for each in checks if issubclass(each, AdvisoryCheck) and each.name in with_findings]
        copy.fill(invalid_epochs(results)[:REPORTED], [each.record for each in checks], leading)
        return _write_from_copy(copy, spec, out, results, source, announcer=announcer)


def _write_from_copy(
    copy: CleanCopy, spec: RunSpec, out: Path, whole: Results, source: RunFolder, *, announcer: Announcer
) -> _Written:
    """Write both files. Only the advice on where to file them uses the uncleaned ``whole``."""
    for name in (SPEC, RESULTS):
        if name in copy.left_out:
            raise UsageError(f"a bug report needs the run's {name}, and cannot use it: {copy.left_out[name]}")
    results = read_results(copy.folder)
    story = _report_copy(copy, spec, results)
    position = results.anomalies().index(leading_anomaly(results)) if results.anomalies() else 0
    anomaly, cleaned = ((each.anomalies() or each.only_reported())[position] for each in (whole, results))
    cluster = found if isinstance(found := read_description(source), dict) else {}
    tracker = tracker_of(whole, anomaly, spec.library.name if spec.library else spec.client, cluster)
    facts = announcer.with_own_title(issue_facts(copy, spec, results, cleaned))
    if facts.shrunk:
        copy.add(SHRUNK_SCENARIO, facts.shrunk.scenario)
    for name, text in facts.scripts.files().items() if facts.scripts else ():
        copy.add(name, text)
    _write_files(copy, facts, None if anomaly.rule else story, tracker, out)
    may_be_known = anomaly.name == CRASH and tracker.project == TIKV.project
    versions = store_versions(cluster.get("stores")) if may_be_known else []
    known = [note for feature in features_of(spec).all(KnowsPanics) for note in feature.panic_notes(versions)]
    advice = [
        *known_advice([anomaly, *whole.anomalies(), *whole.only_reported()]),
        *(f"compare the panic first: {note}" for note in known),
        tracker.advice(),
    ]
    if results.workload == "schema" and tracker.project == TIDB.project and not facts.scripts:
        advice.append(f"it has no short SQL yet: run `{command_text('shrink', source.path)}`, and then this again")
    return _Written(finding_of(cleaned), facts, advice)


def _report_copy(copy: CleanCopy, spec: RunSpec, results: Results) -> Story | None:
    """Give the copy its own ``report.html``, and return its story; None if its history cannot be read."""
    try:
        history = shown_history(spec, copy.folder)
        write_report(copy.folder, history)
    except UsageError:
        copy.left_out[REPORT] = "a file that it needs is missing or damaged"
        return None
    copy.names.insert(0, REPORT)
    return build_story(copy.folder, results, history)
