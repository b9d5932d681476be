"""The verdict on the user's commands. It reads their record, and never runs one."""

from collections.abc import Iterable, Sequence
from typing import Final

from quorumquake.harness.config.capabilities.program import ProgramOptions
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.text import count, instant, printable
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.records.program import NOT_STARTED, Outcome

NAME: Final = "program"
FAILED: Final = "verify-failed"
_WORKED_S: Final = 5.0  # a load that always fails sooner has probably done nothing


class ProgramChecker:
    """Invalid if the last check has failed twice on a cluster that served. Valid if it passed, and the load lasted."""

    name = NAME

    def __init__(self, outcomes: Iterable[Outcome], options: ProgramOptions) -> None:
        self._outcomes = outcomes
        self._options = options

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. A command that the options name and the record lacks makes it unknown."""
        del history, context
        try:
            outcomes = list(self._outcomes)
        except UnusableRecord as error:
            return Verdict(NAME, "unknown", note=f"it is not known how your commands ended: {error}")
        options = self._options
        loads, checks = ([each for each in outcomes if each.step == step] for step in ("load", "verify"))
        of_load = _doubt_of_load(loads, restarts=options.restart_load) if options.load else ""
        failures = [each for each in checks if each.has_failed and not each.doubt]
        if len(failures) > 1:
            last = failures[-1]
            text = (
                f"{FAILED}: your --verify command ({printable(last.command, 200)}) failed after the healing, with exit "
                f"code {last.code}. It had passed before the faults, and it failed twice while the cluster served. The "
                "cause may be in the cluster, or in how your program handles errors."
            )
            rest = "unknown" if of_load else True
            return Verdict(NAME, False, [Anomaly(FAILED, [], text)], {FAILED: 1}, note=of_load, rest=rest)
        if note := "; ".join(filter(None, (_doubt_of_check(checks) if options.verify else "", of_load))):
            return Verdict(NAME, "unknown", note=note)
        early = sum(each.is_early for each in loads)
        assumed = [f"your --load command ended early {count(early, 'time')}"] if early else []
        return Verdict(NAME, True, assumed=assumed, rest=True)


def _doubt_of_load(loads: Sequence[Outcome], *, restarts: bool) -> str:
    if not loads:
        return "your --load command did not run until the healing"
    early = [each for each in loads if each.is_early]
    if not early:
        return ""
    last = early[-1]
    ended = f"at {instant(last.time)}, your --load command ({printable(last.command, 200)}) {last.words}"
    if last.code in NOT_STARTED:
        return ended
    if not restarts:
        return f"{ended}; it must run until the healing, or add --restart-load"
    if not any(each.has_passed or each.took_s >= _WORKED_S for each in loads):
        return f"{ended}; it never succeeded, and never ran for {_WORKED_S:g} s"
    return ""


def _doubt_of_check(checks: Sequence[Outcome]) -> str:
    if not checks:
        return "your --verify command did not run after the healing"
    failed = [each for each in checks if each.has_failed]
    if checks[-1].has_passed and all(each.doubt for each in failed):
        return ""
    shown = next((each for each in failed if not each.doubt), checks[-1])
    ended = f"after the healing, your --verify command ({printable(shown.command, 200)}) {shown.words}"
    if shown.doubt:
        return f"{ended}, but {printable(shown.doubt, 200)}, so the cluster may not have recovered"
    if checks[-1].has_passed:
        return f"{ended}, and then passed"
    return f"{ended}, and no other attempt confirmed that" if shown.has_failed else ended
