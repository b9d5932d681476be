"""The figures of one run in words, with their bounds and the counts behind them."""

from quorumquake.checkers.drill.after_repair import STRETCH_S, worst_stretch
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.records.drill.table import Down, Row, Service, Transfers
from quorumquake.reports.drill.figures import NO_FAILOVER, UNKNOWN, bounds, forced_words, latency


def transfers_words(transfers: Transfers | None) -> str:
    """Count transfers, with their money and their first ids."""
    if transfers is None:
        return UNKNOWN
    if not transfers.count:
        return "none"
    more = ["more"] if len(transfers.ids) < transfers.count else []
    ids = f" (ids {listed([*map(str, transfers.ids), *more])})" if transfers.ids else ""
    return f"{count(transfers.count, 'payment')}, worth {transfers.money:,}{ids}"


def doubt_words(row: Row) -> str:
    """Count the transfers in doubt, and those of them that committed."""
    doubt, committed = row.in_doubt, row.committed
    if not (doubt and doubt.count):
        return transfers_words(doubt)
    words = f"{count(doubt.count, 'payment')}, worth {doubt.money:,}"
    if committed is None:
        return f"{words}; it is unknown how many committed"
    return f"{words}; {committed.count:,} of them committed, worth {committed.money:,}"


def outage_words(down: Down | None) -> str:
    """Give the bounds of an outage, its regions, and how it ended."""
    if down is None:
        return UNKNOWN
    if down.state == "none":
        return f"no outage was seen; one of {bounds(0, down.seconds.most)} could have gone unseen"
    where = f", in {count(down.regions, 'region')}" if down.regions else ""
    if down.state == "never":
        return f"{bounds(down.seconds.least, None)}{where}; {NO_FAILOVER[down.state]}"
    time = bounds(down.seconds.least, down.seconds.most) + where
    return time if down.state == "failover" else f"{time}; {NO_FAILOVER.get(down.state) or forced_words([down])}"


def failed_words(service: Service | None) -> str:
    """Count the payments that failed."""
    if service is None:
        return UNKNOWN
    not_begun = f"; {service.not_begun:,} of these could not even begin" if service.not_begun else ""
    return f"{service.failed:,} of {count(service.due, 'payment')}{not_begun}"


def failed_after_words(row: Row) -> str:
    """Count the payments that failed in the worst stretch after the repair."""
    worst = worst_stretch(row)
    if worst is None:
        return UNKNOWN
    watched = f"the {row.curve[-1].at + 1 - int(row.lasted or 0)} s that were watched"
    if not worst.failed:
        return f"none in {watched}"
    when = f"from {worst.after} s to {worst.after + STRETCH_S} s after the repair"
    return f"{worst.failed:,} of {count(worst.due, 'payment')} {when}, the worst of {watched}"


def slow_words(service: Service | None) -> str:
    """Give the median and the p99 of the payments that succeeded."""
    if service is None:
        return UNKNOWN
    if service.p99 is None:
        return "unknown: too few payments succeeded"
    half = "" if service.p50 is None else f"half took at most {latency(service.p50)}, and "
    return f"of the payments that succeeded, {half}99 % at most {latency(service.p99)}"


def whole_again_words(row: Row) -> str:
    """Give the bounds of the time that the replicas needed to catch up."""
    whole = row.whole_again
    return f"{bounds(whole.least, whole.most)} after the repair" if whole else UNKNOWN
