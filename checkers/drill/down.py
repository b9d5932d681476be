"""The column ``down``: from the outages of single regions to one figure with its bounds."""

from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

from quorumquake.checkers.drill.failure_times import FailureTimes, seconds
from quorumquake.checkers.outages.detector import SHORTEST, Outage, find_outages, overlapping_joined
from quorumquake.checkers.outages.regions import NEVER, Region
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.drill.entries import Forced
from quorumquake.harness.records.drill.table import Down, Seconds

_LATE: Final = 3 * SECOND  # an outage that begins so long after its fault gets a remark
_FAILOVER: Final = 20 * SECOND  # TiKV's longest election; a majority that returns later has no time to fail over
_COARSE_S: Final = 5.0  # a region with no proof of service for so long gets a remark


class Downtime(NamedTuple):
    """The column ``down``, with the outages from which it was computed.

    Attributes:
        of_regions: the outages of single regions.
        outages: the times in which any region was down.
        times: the times of the failure. ``effect`` is moved earlier if an outage proves that the fault acted sooner.
    """

    down: Down
    of_regions: list[Outage]
    outages: list[Outage]
    times: FailureTimes

    @property
    def end(self) -> int:
        """The end of the last outage, but at most the end of the row; the start of the fault if there was no outage."""
        return min(self.outages[-1].back, self.times.end) if self.outages else self.times.start


def measure_down(regions: Sequence[Region], times: FailureTimes, patience: int) -> Downtime:
    """Measure from the start of a fault until all regions serve again, and go on doing so.

    The downtime ends with the last outage that begins during the fault, even if there was service before it. An outage
    that begins with the repair or later only adds its own length: the time in between was no cost of the failure. A
    failure of many steps has no single start, so all its outages count in this way.

    ``least`` counts from the latest time at which the fault took effect to the start of the last witness. ``most``
    counts from the earliest such time until every region has proven that it serves.
    """
    of_regions = find_outages(regions, times.start, times.end, patience)
    if not of_regions:
        unseen = max(region.longest_unproven(times.start, times.end) for region in regions) / SECOND
        return Downtime(Down("none", Seconds(0.0, unseen), unseen=unseen), [], [], times)
    times = times._replace(effect=max(min(times.effect, *(outage.proven for outage in of_regions)), times.start))
    seen = overlapping_joined(of_regions)
    outages = overlapping_joined([_until_all_serve(outage, regions, times) for outage in seen])
    early, late = _early_and_late(outages, times)
    lengths = [_length(outage, times) for outage in late]
    if early:
        lengths.append((early[-1].last - times.effect, min(early[-1].back, times.limit) - times.start))
    state = "never" if seen[-1].back > times.limit else _state_of(of_regions, times)
    total = seconds(sum(max(least, 0) for least, _ in lengths), sum(most for _, most in lengths))
    # The times without a known outage.
    begins = [*([] if early else [times.start]), *(outage.last for outage in (*early[-1:], *late))]
    ends = [*(outage.proven for outage in late), times.end]
    unseen = max(region.longest_unproven(*span) for span in zip(begins, ends, strict=True) for region in regions)
    affected = len(frozenset[int]().union(*(outage.regions for outage in outages)))
    has_service = state == "failover" and early and early[0].served - times.effect > _LATE  # within the total
    own = [_length(outage, times) for outage in outages]
    longest = seconds(*map(max, zip(*own, strict=True))) if has_service or (times.has_steps and own[1:]) else None
    forced = _forced_part(outages, times) if state == "forced" else None
    return Downtime(Down(state, total, affected, unseen / SECOND, longest, forced), of_regions, outages, times)


def _forced_part(outages: Sequence[Outage], times: FailureTimes) -> Seconds | None:
    """Add up each outage from the moment at which the faults left no way to serve; None if little else remains."""
    least = most = 0
    for outage in outages:
        if spans := _forcing([outage], times):
            since = spans[0].since
            own = _length(outage._replace(served=max(outage.served, since), proven=max(outage.proven, since)), times)
            least, most = least + max(own[0], 0), most + own[1]
    whole = sum(max(_length(outage, times)[0], 0) for outage in outages)
    return seconds(least, most) if whole - least > SHORTEST else None


def _state_of(of_regions: Sequence[Outage], times: FailureTimes) -> Literal["failover", "until-repair", "forced"]:
    """Say how the outages ended. A failover has failed if a majority had time for it, yet service did not return."""
    for start, repair in times.periods():
        since = start - SHORTEST if times.has_steps else -NEVER  # a witness may have begun just before the fault
        has_outlasted = any(
            since < outage.onset < _border(start, repair) < repair < outage.back for outage in of_regions
        )
        had_chance = not any(
            span.since < repair and span.until > max(start, repair - _FAILOVER) for span in times.forced
        )
        is_brief = times.has_steps and repair - start < _FAILOVER
        if has_outlasted and had_chance and not is_brief:
            return "until-repair"
    return "forced" if _forcing(of_regions, times) else "failover"


def _forcing(outages: Sequence[Outage], times: FailureTimes) -> list[Forced]:
    """Return the forced periods that overlap an outage."""
    return [
        span
        for span in times.forced
        if any(outage.served < span.until and span.since < outage.back for outage in outages)
    ]


def _border(start: int, repair: int) -> int:
    """Return the time from which a repair may cause an outage: a payment that began just before can meet it."""
    return repair - min(SHORTEST, (repair - start) // 2)


def _until_all_serve(outage: Outage, regions: Sequence[Region], times: FailureTimes) -> Outage:
    """Prolong an outage for the regions that had not served just before its end, and so may have been down too."""
    proofs = (region.served_after(max(outage.last - SHORTEST, times.effect)) for region in regions)
    return outage._replace(back=max(outage.back, *proofs))


def _early_and_late(outages: Sequence[Outage], times: FailureTimes) -> tuple[list[Outage], list[Outage]]:
    """Separate the outages that count from the start of the fault, and those that count by their own length."""
    border = -NEVER if times.has_steps else _border(times.start, times.repair)
    return [outage for outage in outages if outage.onset < border], [
        outage for outage in outages if outage.onset >= border
    ]


def _length(outage: Outage, times: FailureTimes) -> tuple[int, int]:
    return outage.last - outage.proven, min(outage.back, times.limit) - max(outage.served, times.start)


def remarks_on(downtime: Downtime) -> list[str]:
    """Return the sentences without which the figure for writes would mislead."""
    times, down = downtime.times, downtime.down
    early, late = _early_and_late(downtime.outages, times)

    def together(outages: Sequence[Outage]) -> str:
        lengths = [seconds(*_length(outage, times)) for outage in outages]
        return f"{sum(length.least for length in lengths):.1f} to {sum(length.most for length in lengths):.1f} s"

    found = []
    if forced := _forcing(downtime.of_regions, times):
        length = sum(span.until - span.since for span in forced) / SECOND
        why = printable(forced[0].why, 200)
        found.append(
            f"The faults forced {'a part of the' if down.forced else 'an'} outage: for {length:.1f} s, they {why}."
        )
    if times.has_steps and late:
        longest = together([max(late, key=lambda outage: _length(outage, times)[1])])
        which = f"there were {len(late)}, and the longest" if len(late) > 1 else "the only one"
        found.append(f"Down adds up the outages of all steps: {which} took {longest}.")
    elif times.has_steps:
        found.append("Down adds up the outages of all steps, and none was seen.")
    elif late:
        found.append(f"Down includes {together(late)} of outage that began only with the repair, or after it.")
    if len(early) > 1:
        outages = count(len(early), "outage")
        found.append(
            f"Writes came back and failed again: down lasts to the end of {outages} of {together(early)} in all."
        )
    if early and (delay := early[0].served - times.effect) > _LATE:
        found.append(f"Writes still succeeded {delay / SECOND:.0f} s after the fault began; down includes that time.")
    if down.unseen > _COARSE_S and down.state != "never":
        found.append(f"A region had no proof of service for {down.unseen:.0f} s, so an outage may have gone unseen.")
    return found
