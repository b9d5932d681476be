"""Words on leaks, for all reports."""

from __future__ import annotations

from quorumquake.harness.core.leaks import HOLDINGS, IN_BYTES, LEAKED
from quorumquake.harness.core.text import count, listed, printable, size, upper_first
from quorumquake.harness.core.verdict import Anomaly, Leaks, Results


def reported_leaks(results: Results) -> list[Anomaly]:
    """Return the leaks that neither fail the run nor are accepted."""
    return [each for each in results.only_reported() if each.name.startswith(LEAKED)]


def leak_words(results: Results) -> str:
    """Return a space and a sentence on the leaks that do not count for the verdict; empty if there are none."""
    names = list(dict.fromkeys(printable(each.name, 40) for each in reported_leaks(results)))
    return f" The stores have {listed(names)}; that fails a run only with --leaks fail." if names else ""


def leak_sentence(leak: Anomaly) -> str:
    """Return the explanation of a leak without its name, and the known bug that it resembles."""
    known = f" It {printable(leak.recognised.brief, 200)}." if leak.recognised else ""
    return upper_first(printable(leak.explanation.removeprefix(f"{leak.name}: "), 2000)) + known


def leak_totals(leaks: Leaks) -> str:
    """Return a phrase such as ``no leak; 8 of 10 kinds judged``."""
    if not leaks.released and not leaks.found:
        return f"no leak was judged: {printable(next(iter(leaks.not_judged.values()), ''), 200)}"
    judged = sum(name in leaks.released or name not in leaks.not_judged for name in HOLDINGS)
    found = count(len(leaks.found), "leak") if leaks.found else "no leak"
    unshown = f"; this release cannot show {len(leaks.without_gauge)}" if leaks.without_gauge else ""
    return f"{found}; {judged} of {len(HOLDINGS)} kinds judged{unshown}"


def amount(measure: str, value: float) -> str:
    """Format a value of one of the ``MEASURES``."""
    return size(value) if measure in IN_BYTES else f"{value:,.0f}"
