"""Makes the result of a qualification from what its steps have shown."""

import os
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.harness.campaigns.announcements import skipped_faults
from quorumquake.harness.campaigns.trial import CUT_OFF
from quorumquake.harness.config.capabilities.program import ProgramOptions
from quorumquake.harness.config.deployment import Deployment
from quorumquake.harness.config.options import SERVERS
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.known import KnownAnomaly, Recognition, link_label
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.guarantees.verdict import faults_in_words
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.qualify.agenda import Agenda, Done, known_bugs_in
from quorumquake.harness.qualify.differences import differences, features_of, setup_notes
from quorumquake.harness.records.bug_conditions import concerns
from quorumquake.harness.records.release_bugs import Build, KnownBug, known_bugs
from quorumquake.harness.records.shipped import shipped_findings
from quorumquake.harness.run.plan import Plan
from quorumquake.harness.stored.spec import read_description
from quorumquake.reports.campaigns.many_runs import reported_phrase
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.drill.in_suite import DrillConclusion
from quorumquake.reports.drill.lines import load_words
from quorumquake.reports.drill.result import DrillResult
from quorumquake.reports.guarantees.views import PromiseTable
from quorumquake.reports.qualify.result import NOT_TESTED, Check, Qualification
from quorumquake.reports.words.release_bugs import build_in, builds_of
from quorumquake.reports.words.run_facts import DATE, merged_facts, planted_bug, run_facts

_REASON: Final = 420  # characters
_MARGIN: Final = 1.1  # of a budget that we propose


def qualification(agenda: Agenda, topology: Deployment | None, present: str, lacking: Sequence[str]) -> Qualification:
    """Return the result. ``topology`` is as the user wrote it; ``lacking`` is what an edited plan does not require."""
    plan = agenda.main.plans[0]
    own = [done for done in agenda.done if done.step.topic != "present"]
    runs = [run for done in own for run in done.runs.values()]
    folders = _folders([done for done in own if done.step.topic != "upgrade"])
    checks = [_check(done, agenda) for done in agenda.done]

    def budget_for(wanted: Iterable[Check]) -> float:
        left_s = sum(check.needs_s for check in wanted)
        return left_s and _MARGIN * (left_s + agenda.ending_s)

    result = Qualification(
        decision="passed",
        code=ExitCode.VALID,
        release=_release(plan),
        present=present,
        planted=planted_bug(plan.spec.bug, plan.spec.workload_options),
        accepted=list(dict.fromkeys([*_accepted(runs), *map(_named, agenda.progress.accepted)])),
        differences=sorted([*differences(plan), *_conditions(plan, folders, checks)], key=lambda text: " = " in text),
        setup=[*setup_notes(plan), *(f"{name}: {fact}" for name, fact in _machine(folders).items())],
        tested=_tested(plan, topology, folders),
        images=_images(_folders(agenda.done)),
        checks=checks,
        bugs=concerns([*known_bugs(_builds(plan, folders)), *_bugs_of_tidb(plan)], features_of(plan, topology)),
        gaps=list(_gaps(agenda.main.plans, present)),
        not_required=list(lacking),
        budget_s=agenda.budget_s,
        took_s=agenda.spent_s,
        more_s=budget_for(checks),
        decide_s=budget_for(check for check in checks if check.is_required),
    )
    if not (deciding := result.deciding):
        return result
    if deciding[0].state == "failed":
        return replace(result, decision="failed", code=ExitCode.ANOMALY)
    # An error or a signal keeps its own exit code.
    codes = [run.code for done in own if done.step.is_required for run in done.runs.values() if run.headline != CUT_OFF]
    return replace(result, decision="not enough evidence", code=worst_code([ExitCode.UNKNOWN, *codes]))


def _release(plan: Plan) -> str:
    """Return the tested tag, and its image unless that is the published one."""
    servers, tag = plan.spec.docker, "".join(plan.spec.releases)
    return f"{servers.kv_image}:{tag}" if servers and servers.kv_image != SERVERS["kv-image"].default else tag


def _folders(steps: Sequence[Done]) -> list[RunFolder]:
    runs = (run for done in steps for run in done.runs.values())
    return [RunFolder(Path(run.folder)) for run in runs if run.folder and (run.effort or run.headline == CUT_OFF)]


def _check(done: Done, agenda: Agenda) -> Check:
    step, runs = done.step, list(done.runs.values())
    drills = [each.drill for each in done.conclusions.values() if isinstance(each, DrillConclusion)]
    promises = [row for each in done.conclusions.values() if isinstance(each, PromiseTable) for row in each.rows]
    lacks_time = done.state == NOT_TESTED and not step.why_not and not done.is_whole
    failed = [run for run in runs if run.code == ExitCode.ANOMALY]
    remarks = [
        *(f"an attempt had no verdict: {printable(reason, _REASON)}" for reason in done.attempts),
        *(phrase for run in runs for phrase in run.assumed),
        *(reported_phrase(finding) for run in runs for finding in run.reported or ()),
        *(f"no time for the faults {listed(run.left_out)}" for run in runs if run.left_out),
        *("the machine was crowded, which lengthens times" for run in runs if run.crowding),
    ]
    return Check(
        step.topic,
        step.name,
        step.title,
        step.is_required,
        done.state,
        reason="" if done.state == "passed" else printable(_reason(done, has_stopped=agenda.has_stopped), 2 * _REASON),
        is_known=bool(failed) and all(map(known_bugs_in, failed)),
        needs_s=agenda.expected_s(step) if lacks_time else 0.0,
        through="TiDB" if step.has_tidb else "",
        operations=sum(run.effort.ok for run in runs if run.effort),
        faults=promises[0].fault_words
        if promises
        else faults_in_words(sum((Counter(run.faults) for run in runs), Counter())),
        remarks=list(dict.fromkeys(remarks)),
        runs=[os.path.relpath(run.folder, agenda.folder) for run in runs if run.folder],
        limits=list(step.part.limit_outcomes(done.runs)) if done.is_whole else [],
        drill=_seen_from(agenda.folder, drills[0]) if drills and (done.is_whole or done.state == "failed") else None,
    )


def _seen_from(folder: Path, drill: DrillResult) -> DrillResult:
    """Return a drill whose runs are relative to the folder of the page."""
    paths = [run.folder and os.path.relpath(Path(drill.folder, run.folder), folder) for run in drill.repeats]
    return replace(drill, repeats=[replace(run, folder=path) for run, path in zip(drill.repeats, paths, strict=True)])


def _reason(done: Done, *, has_stopped: bool) -> str:
    if done.step.why_not:
        return done.step.why_not
    runs = list(done.runs.values())
    worst = next((each for each in (*runs, *done.conclusions.values()) if each.code == done.code), None)
    if done.is_suspicious and done.state != "failed" and worst and worst.code == ExitCode.INTERRUPTED:
        return "It was cut off after it had seen something that may be wrong; `quorumquake report` shows its run."
    if worst is None or (done.code == ExitCode.VALID and not done.is_whole):
        return "The qualification ended at its first failure." if has_stopped else "The budget was too short."
    if worst.code == ExitCode.INTERRUPTED:
        is_cut_off = any(run.headline == CUT_OFF for run in runs)
        return "It was cut off to keep the budget." if is_cut_off else "The command was interrupted."
    bugs = (each.recognised for each in worst.findings if each.recognised)
    known = dict.fromkeys(f'See the known bug "{bug.title}": this {bug.brief}.' for bug in bugs)
    if known_bugs_in(worst):
        return " ".join([f"{worst.headline}.", *known, "To accept that, continue with --resume and --only-new."])
    summary = printable(worst.summary, _REASON).removesuffix(".")
    head = "" if worst.headline in summary or isinstance(worst, PromiseTable) else f"{worst.headline}. "
    return " ".join([f"{head}{summary}.", *known])


def _accepted(runs: Sequence[RunOutcome]) -> Iterator[str]:
    for entry in (entry for run in runs for entry in run.known if entry.covers):
        yield printable(f"{entry.anomaly} until {entry.until} ({entry.label})") if entry.until else _named(entry)


def _named(bug: KnownAnomaly | Recognition) -> str:
    title = bug.title if isinstance(bug, Recognition) else bug.text
    return printable(f"{title} ({link_label(bug.link)})" if bug.link.startswith("http") else title)


def _described(folder: RunFolder) -> Mapping[str, Any]:
    description = read_description(folder)
    return description if isinstance(description, Mapping) else {}


def _machine(folders: Sequence[RunFolder]) -> Mapping[str, str]:
    return next((found for folder in folders if (found := _described(folder).get("machine"))), {})


def _conditions(plan: Plan, folders: Sequence[RunFolder], checks: Sequence[Check]) -> Iterator[str]:
    """Yield the differences that no topology has: the machine, the load, and what the other runs change."""
    if plan.spec.simulated:
        return
    machine = _machine(folders)
    size = f" with {machine['cpus']} cores and {machine['memory']}" if machine.keys() >= {"cpus", "memory"} else ""
    delay = "" if plan.spec.zones else ", with no delay between zones"
    loads = [load_words(check.drill.repeats).get("load") for check in checks if check.drill and check.topic == "drill"]
    load = f" The drill had {loads[0]}." if loads and loads[0] else ""
    yield f"All servers shared one machine{size}{delay}, and had little data.{load}"
    direct = "Deep runs, guarantees and past bugs use no TiDB. " if plan.spec.docker and plan.spec.docker.tidb else ""
    yield f"{direct}Deep runs and past bugs have other buffers, timers and numbers of stores."
    if others := sorted({build.component for build in _builds(plan, folders) if not build.is_release}):
        yield f"The tested {listed(others)} is no release that we know, but a hotfix, a nightly or an own build."


def _tested(plan: Plan, topology: Deployment | None, folders: Sequence[RunFolder]) -> dict[str, str]:
    facts = merged_facts(map(run_facts, folders))
    versions = dict.fromkeys(re.split("[,;] ", facts.get("versions", "")))
    found = {"name": plan.spec.name, "note": plan.spec.note, DATE: facts.get(DATE, ""), "versions": ", ".join(versions)}
    if servers := plan.spec.docker:
        zones = len(set(servers.labels.zones.values())) if servers.labels else 0
        sizes = [f"{servers.pd} PD", count(servers.kv, "store"), *([f"{servers.tidb} TiDB"] if servers.tidb else [])]
        where = f" in {count(zones, 'zone')}" if zones else ""
        replicas = f", {count(servers.replicas, 'replica')}" if servers.replicas else ""
        source = f", from {Path(topology.file).name}" if topology else ""
        found["cluster"] = f"{listed(sizes)}{where}{replicas}, in Docker{source}"
    return {name: text for name, text in found.items() if text}


def _images(folders: Sequence[RunFolder]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for about in map(_described, folders):
        for source in (about, about.get("upgrade") or {}):
            for role, image in source.get("images", {}).items():
                digest = source.get(f"{role}_image_id")
                if digest and digest not in found.setdefault(image, []):
                    found[image].append(digest)
    return found


def _builds(plan: Plan, folders: Sequence[RunFolder]) -> list[Build]:
    """Return the builds that the servers have reported, or else those that the tags of the images name."""
    reported = list(dict.fromkeys(build for folder in folders for build in builds_of(folder)))
    if reported or (servers := plan.spec.docker) is None:
        return reported
    tag = servers.version
    return [
        build_in("TiKV", tag, (), f"{servers.kv_image}:{tag}"),
        build_in("PD", tag, (), f"{servers.pd_image}:{tag}"),
    ]


def _bugs_of_tidb(plan: Plan) -> Iterator[KnownBug]:
    """Yield our findings in TiDB, if the test or the user's topology has one. We list no other bugs of TiDB."""
    servers = plan.spec.docker
    if servers and (servers.tidb or (servers.topology and servers.topology.tidb_servers)):
        tag = servers.tag_of("tidb")
        for each in shipped_findings().values():
            if each.component == "TiDB" and each.is_expected_in(tag):
                yield KnownBug("TiDB", each.title, each.harm or "", each.link, tag in each.seen, "", each.fixed_on)


def _gaps(plans: Sequence[Plan], present: str) -> Iterator[str]:
    for phrase in skipped_faults(plans):
        yield f"Faults: {phrase}."
    if not present:
        yield "The upgrade from your present release: give --from."
    if not ProgramOptions.read(plans[0].spec).verify:
        yield "Your own program: give --load and --verify."
    yield "Disasters, such as the loss of a majority: see the command drill."
