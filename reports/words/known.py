"""What reports say about accepted anomalies: which bug explains them, and which entries are out of date."""

from collections import Counter
from collections.abc import Sequence

from quorumquake.checkers.anomalies import ANOMALIES, failing_option
from quorumquake.harness.config.toml_file import toml_string
from quorumquake.harness.core.finding import CRASHES
from quorumquake.harness.core.text import listed, printable
from quorumquake.harness.records.results import AcceptedAnomaly, Results
from quorumquake.reports.words.known_matches import LONGEST_EXAMPLE


def known_labels(known: Sequence[AcceptedAnomaly]) -> str:
    """List the bug reports that explain anomalies of a run; empty if there are none."""
    return listed(list(dict.fromkeys(printable(entry.label, 100) for entry in known if entry.covers)))


def recognition_words(results: Results) -> str:
    """Say which of the anomalies that count are shipped findings or resemble one, and which are new.

    The text is empty if none is recognised. Otherwise it begins with a space.
    """
    anomalies = results.anomalies()
    recognised = Counter((anomaly.name, anomaly.recognised) for anomaly in anomalies if anomaly.recognised)
    if not recognised:
        return ""
    explained = Counter(anomaly.name for anomaly in anomalies)
    words = ""
    for (name, match), number in recognised.items():
        total = max(explained[name], results.counts().get(name, 0))
        share = f", in {number:,} of {total:,} cases," if number < total else ""
        words += " " + printable(match.sentence_on(f"The anomaly {name}{share}"), LONGEST_EXAMPLE)
    if new := list(dict.fromkeys(printable(anomaly.name, 60) for anomaly in anomalies if not anomaly.recognised)):
        words += f" Not recognised as a known bug: {listed(new)}."
    return words


def draft_entry(name: str, text: str, *, finds_all: bool = True) -> str:
    """Return a TOML entry for ``--known`` that accepts the anomaly ``name`` with this ``text``.

    The user must fill in the link and the date. Without ``finds_all``, a comment warns that it may hide others.
    Another comment warns of a text that names no cause, unlike the panic of a crash or the steps of a program.
    """
    lines = [
        "[[known]]",
        f"anomaly = {toml_string(name)}",
        f"text = {toml_string(text)}" + ("" if text else "   # the log does not say why the server crashed"),
        'link = ""   # the bug report',
        'until = ""  # the last day on which you accept it, such as 2027-03-31',
    ]
    is_advisory_of_run = failing_option(name) and ANOMALIES[name].checkers != "fuzz"
    if is_advisory_of_run or (name not in CRASHES and "*" in text):
        lines.insert(0, "# This text describes only a symptom, so the entry also accepts other bugs with that symptom.")
    if not finds_all:
        lines.insert(0, "# This anomaly may hide others, so a run with it becomes unknown, not valid.")
    return "\n".join(lines) + "\n"
