"""Says who is to blame in a run whose library ran behind a driver. For other runs, each text is empty."""

from quorumquake.checkers.library.blame import blames_cluster
from quorumquake.checkers.library.mistakes import TAP
from quorumquake.checkers.library.review import ACCUSATIONS, WITHDRAWN
from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.harness.records.results import Results


def _gaps(results: Results) -> list[str] | None:
    """Return why a mistake of the library may have gone unseen; None if the run had no driver."""
    return next((verdict.assumed for verdict in results.verdicts if verdict.checker == TAP), None)


def _may_be_of_library(results: Results) -> bool:
    """Return whether TiKV is accused only of broken rules that a client library can also break."""
    doubtful = {rule.label for rule in results.broken_rules() if rule.may_be_of_library}
    accused = {anomaly.rule for verdict in filter(blames_cluster, results.verdicts) for anomaly in verdict.anomalies}
    return bool(accused) and accused <= doubtful


def culprit_words(results: Results) -> str:
    """Return the end of the headline of an invalid verdict, such as ``; TiKV is to blame``."""
    gaps = _gaps(results)
    if gaps is None or results.valid is not False:
        return ""
    if not any(map(blames_cluster, results.verdicts)):
        return "; the client is to blame"
    return "; origin undecided" if gaps or _may_be_of_library(results) else "; TiKV is to blame"


def origin_words(results: Results) -> str:
    """Return sentences on withdrawn accusations and on the origin of anomalies, each after a space."""
    return _withdrawn_words(results) + _tap_words(results)


def _withdrawn_words(results: Results) -> str:
    number = results.details_of(ACCUSATIONS).get(WITHDRAWN)
    if not number or not isinstance(number, int):
        return ""
    what = count(number, "accusation")
    return f" The check withdrew {what} against the library that the recorded facts do not support."


def _tap_words(results: Results) -> str:
    """Return a space and a sentence on what the tap shows of the origin of anomalies, unless the run is valid."""
    gaps = _gaps(results)
    if gaps is None or results.valid is True:
        return ""
    if gaps:
        doubt = " So the origin of an anomaly in the data is undecided: it may be TiKV or the library."
        return f" {upper_first(printable(gaps[0], 300))}.{doubt if results.anomalies() else ''}"
    if any(map(blames_cluster, results.verdicts)) and not _may_be_of_library(results):
        return " The client proxy saw no mistake of the library that can explain the anomaly of TiKV."
    return ""
