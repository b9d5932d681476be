"""The document of a qualification. Its first printed page is enough to decide, and links to the evidence."""

from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.core.text import abridged, count, listed
from quorumquake.harness.records.bug_conditions import Concern
from quorumquake.harness.records.release_bugs import bug_list
from quorumquake.reports.document.model import (
    Block,
    Bullets,
    Case,
    Document,
    Fact,
    Level,
    Note,
    Paragraph,
    Section,
    Signature,
    Text,
    Words,
    facts,
)
from quorumquake.reports.qualify.costs import costs, further_costs, joined
from quorumquake.reports.qualify.evidence import BUGS, CLUSTER, anchor_of, evidence
from quorumquake.reports.qualify.result import NOT_TESTED, Check, Qualification, minutes

_REASONS: Final = 3  # on the first page
_BUGS: Final = 16
_NAMES: Final = 5
_DIGEST: Final = len("sha256:") + 12
_GRAVEST_FIRST: Final = ("lost data", "lost write", "wrong data", "wrong read", "crash", "outage", "stall")
_TOPICS: Final = frozendict({
    "guarantee": "guarantee",
    "rows": "failure",
    "workload": "workload",
    "past bug": "past bug",
    "seed": "more seed",
})


def qualification_document(result: Qualification, page: str) -> Document:
    """Return the document. It has no path but ``page``, which only the screen shows, and no command of the user."""
    signature = Signature([] if result.is_simulated else [f"Deploy {result.release}", "Do not deploy"])
    details = Text("details", link=f"#{CLUSTER}", is_aside=True, level=Level.PAGE)
    differences = Bullets([[text, details] for text in result.differences])
    blocks = [
        Paragraph(_lead(result), lines=5),
        *_reasons(result),
        Section("How the test differs from your cluster", [differences], level=Level.SUMMARY),
        Section("What was tested", list(_tested(result))),
        Section(f"What a failure costs{' in the simulation' if result.is_simulated else ''}", costs(result)),
        Section("Known bugs that concern you", list(_bugs(result.bugs)), level=Level.SUMMARY),
        Section("Not tested", list(_not_tested(result))),
        Section("", [signature]),
        further_costs(result),
        *evidence(result),
    ]
    return Document(
        _headline(result),
        result.code,
        blocks,
        cases=list(map(_case, result.checks)),
        about=["qualification", f"May we deploy {result.release}?" if result.release else "of a simulated cluster"],
        report=page,
        footer="The report has the differences from your cluster, and the known bugs.",
        has_loss=bool(result.accepted) or result.is_simulated,
        has_cover=True,
    )


def _headline(result: Qualification) -> str:
    if result.is_simulated:
        planted = f" with the planted bug {result.planted}" if result.planted else ""
        verb = "gave not enough evidence" if result.decision == "not enough evidence" else result.decision
        return f"No TiKV was tested: a simulation{planted} {verb}"
    subject = f"{'TiDB over ' if any(check.through for check in result.checks) else ''}TiKV {result.release}"
    if result.decision == "passed":
        accepted = f", with {count(len(result.accepted), 'accepted bug')}" if result.accepted else ""
        return f"{subject} passed{accepted}"
    if result.decision == "failed":
        is_known = all(check.is_known for check in result.deciding if check.state == "failed")
        return f"{subject} failed{' for a known bug' if is_known else ''}"
    return f"Not enough evidence on {subject}"


def _lead(result: Qualification) -> str:
    if result.is_simulated:
        return "This page only shows what a qualification looks like. It says nothing about any release."
    if result.decision == "failed":
        return "Do not deploy it before you understand the failure below."
    if result.decision != "passed":
        return "Do not deploy it on the strength of this page. No test has failed, but the steps below have no verdict."
    further = [check for check in result.checks if not check.is_required and check.topic != "present"]
    passed = sum(check.state == "passed" for check in further)
    rest = "; the others were not tested" if passed < len(further) else ""
    applying = sum(concern.applies == "yes" for concern in result.bugs)
    return (
        f"No test speaks against deploying it{', apart from what is accepted' if result.accepted else ''}. "
        f"All required steps passed, and {passed} of {len(further)} further ones{rest}. Before you sign, weigh "
        f"the differences from your cluster, and the known bugs{f': {applying} apply to it' if applying else ''}."
    )


def _linked(check: Check, text: str) -> Text:
    return Text(text, link=f"#{anchor_of(check)}")


def _reasons(result: Qualification) -> Iterator[Note]:
    deciding = [check for check in result.deciding if result.decision != "failed" or check.state != NOT_TESTED]
    groups = list(group_by(deciding, lambda check: (check.state, check.reason)).values())
    for first, *others in groups[:_REASONS]:
        is_bad = first.state != NOT_TESTED
        subject = (
            f'the test "{first.title}" ({first.name})' if is_bad else "; ".join(each.name for each in (first, *others))
        )
        name = {"failed": "failed", "unknown": "doubt"}.get(first.state, "missing")
        yield Note(name, [_linked(first, subject), f". {first.reason}"], lines=5)
    more = [check.name for group in groups[_REASONS:] for check in group]
    more += [check.name for group in groups[:_REASONS] for check in group[1:] if check.state != NOT_TESTED]
    yield Note("likewise", Text(listed(abridged(more, _NAMES)), link="#steps"))
    if result.decide_s and result.decision != "failed":
        yield Note("next", f"For a decision, continue with --resume and --budget {minutes(result.decide_s)}.")
    if result.not_required:
        yield Note("edited", f"Unlike ours, this plan does not require {listed(result.not_required, 'or')}.")
    yield Note("accepted", listed(result.accepted) and f"Runs met what is known: {'; '.join(result.accepted)}.")


def _tested(result: Qualification) -> Iterator[Block]:
    took = f"{minutes(result.took_s)} in all, with a budget of {minutes(result.budget_s)}"
    when = "; ".join(filter(None, (result.tested.get("date"), took)))
    yield from facts({**result.tested, "date": when}, Level.SUMMARY)
    images = [f"{image} {', '.join(each[:_DIGEST] for each in digests)}" for image, digests in result.images.items()]
    yield Fact("images", Text("; ".join(images), link=f"#{CLUSTER}"), level=Level.SUMMARY)
    passed = [check for check in result.checks if check.state == "passed"]
    for check in passed:
        if check.topic in ("run", "deep", "workload"):
            through = f" through {check.through}" if check.through else ""
            effort = f": {count(check.operations, 'operation')}{through}; we caused {check.faults or 'no faults'}"
            yield Fact("held", [_linked(check, check.title), Text(effort, level=Level.SUMMARY)])
    promises = [_linked(check, check.title) for check in passed if check.topic == "guarantee"]
    yield Fact(count(len(promises), "guarantee"), joined(promises, ". "), level=Level.SUMMARY)
    counts = group_by(passed, lambda check: check.topic)
    words = [count(len(counts[topic]), _TOPICS[topic]) for topic in ("past bug", "seed") if topic in counts]
    also = [f"the tests of {words[0]}", *words[1:]] if "past bug" in counts else words
    yield Fact("also passed", Text(listed(also), link="#steps"))
    for check in result.checks:
        yield from (Fact("limit", limit.sentence) for limit in check.limits if check.is_required)


def _gravity(concern: Concern) -> int:
    return (*_GRAVEST_FIRST, concern.bug.harm).index(concern.bug.harm)


def _bugs(concerns: Sequence[Concern]) -> Iterator[Block]:
    if not concerns:
        return
    groups = group_by(sorted(concerns, key=_gravity), lambda concern: concern.applies)
    applying, possible = groups.get("yes", []), groups.get("if-used", [])
    for harm, own in group_by(applying[:_BUGS], lambda concern: concern.bug.harm).items():
        yield Fact(harm, joined([_bug(concern) for concern in own], "; "))
    yield Fact("more", Text(f"{len(applying) - _BUGS} less grave ones" if applying[_BUGS:] else "", link=f"#{BUGS}"))
    features = [
        [Text(needs, link=f"#{BUGS}"), f" ({len(own)}: {', '.join(dict.fromkeys(each.bug.harm for each in own))})"]
        for needs, own in group_by(possible, lambda concern: concern.needs).items()
    ]
    yield Fact("only if you use", joined(features, "; "))
    absent = list(dict.fromkeys(concern.needs for concern in groups.get("no", ())))
    others = f" {len(groups['no'])} more need what your topology lacks: {listed(absent, 'or')}." if absent else ""
    yield Paragraph(
        f'No release fixes a bug unless one is named. "Maybe": we do not know if this build has it.{others} Our list'
        f" is of {bug_list().dated}, and has gaps: it lacks most bugs of TiDB, the client libraries, slowness"
        " and most stalls. It does not change the decision.",
        is_caption=True,
    )


def _bug(concern: Concern) -> Words:
    bug = concern.bug
    remarks = [*([] if bug.is_certain else ["maybe"]), *([f"fixed in {bug.fixed_in}"] if bug.fixed_in else [])]
    title = bug.title if bug.component == "TiKV" or bug.component in bug.title else f"{bug.component}: {bug.title}"
    return [Text(title, link=f"#{BUGS}"), Text(", ".join(remarks), is_aside=True)]


def _not_tested(result: Qualification) -> Iterator[Block]:
    untested = [check for check in result.checks if check.state == NOT_TESTED]
    if late := [check for check in untested if check.needs_s]:
        advice = f". To test them, continue with --resume and --budget {minutes(result.more_s)}."
        yield Fact("unfinished", [Text(_counted(late), link="#steps"), advice])
    others = [check.name for check in untested if not check.needs_s and check.runs]
    yield Fact("no verdict", Text(listed(others), link="#steps"))
    impossible = [check for check in untested if not check.needs_s and not check.runs]
    yield Fact("cannot run", Text(_counted(impossible), link="#steps"))
    yield Fact("left out", " ".join(result.gaps), level=Level.SUMMARY)


def _counted(checks: Sequence[Check]) -> str:
    """Name the required steps and a few others, and count the rest by their topics."""
    phrases = [check.name for check in checks if check.topic not in _TOPICS]
    for topic, own in group_by(
        (check for check in checks if check.topic in _TOPICS), lambda check: check.topic
    ).items():
        names = [name for check in own for name in (check.name.split(", ") if topic == "rows" else [check.name])]
        which = "" if topic in ("seed", "past bug") else f" ({', '.join(abridged(names, _NAMES))})"
        phrases.append(count(len(names), _TOPICS[topic]) + which)
    return "; ".join(phrases)


def _case(check: Check) -> Case:
    name = f"{check.topic}: {check.name}"
    if check.state == "passed":
        return Case(name, group="qualify")
    is_idle = check.topic == "present" or (check.state == NOT_TESTED and not check.is_required)
    state = "skipped" if is_idle else "failure" if check.state == "failed" else "error"
    return Case(name, state, check.state, check.reason, group="qualify")
