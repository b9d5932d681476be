"""What the row of a disaster has besides the usual figures: its promise, its losses and its runbook."""

from collections.abc import Sequence
from typing import Final

import numpy as np
from msgspec.structs import replace

from quorumquake.checkers.drill.disaster.books import Books
from quorumquake.checkers.drill.disaster.promise import promise_of
from quorumquake.checkers.drill.disaster.timestamps import timestamps_of
from quorumquake.checkers.drill.down import Downtime, measure_down
from quorumquake.checkers.drill.failure_times import FailureTimes, seconds
from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.checkers.outages.detector import Outage
from quorumquake.checkers.outages.regions import Region
from quorumquake.checkers.payments.audit import Audit
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.records.drill.table import Aftermath, Down, Row, RunbookStep, Transfers

_IDS: Final = 100  # the most ids of torn transfers that a row lists
_TEXT: Final = 2_000  # characters of a command
_ONE_MOMENT: Final = "The disaster came at one moment, and another one can cost more."


def down_until_recovered(regions: Sequence[Region], times: FailureTimes, patience: int) -> Downtime:
    """Measure the downtime of a disaster during which the clients were stopped until the end of the recovery."""
    reopened = times._replace(start=times.repair, effect=times.repair, repair=times.limit, repaired=times.limit)
    after = measure_down(regions, reopened, patience)
    last = max([times.repair, *(outage.last for outage in after.outages)])
    tried = [region for region in regions if (region.start > last).any()]  # a split may leave a tiny region
    unseen = (times.end - last) / SECOND if len(tried) < len(regions) else 0.0
    regions = tried or regions
    backs = [region.served_after(last) for region in regions]
    outages = [
        Outage(times.start, times.start, times.effect, last, back, frozenset([region.number]))
        for region, back in zip(regions, backs, strict=True)
    ]
    whole = outages[0]._replace(back=max(backs), regions=frozenset(region.number for region in regions))
    length = seconds(last - times.effect, min(whole.back, times.limit) - times.start)
    down = Down("never" if whole.back > times.limit else "failover", length, len(regions), unseen)
    return Downtime(down, outages, [whole], times)


def with_aftermath(row: Row, history: History, record: DrillRecord, audit: Audit, balance: int) -> Row:
    """Add the aftermath and the remarks to the row of a disaster that took place. The row need not be measured."""
    assert record.struck is not None
    start = record.started[row.failure].time
    promise = promise_of(row.failure, record)
    aftermath = Aftermath(
        promise.sentence,
        promise.source,
        moment=[printable(sentence, 200) for sentence in record.struck.moment],
        start_ns=start,
        states=[
            ((change.time - start) / SECOND, printable(change.state, 20))
            for change in (*record.changes_of_state(), *record.states[-1:])
        ],
        runbook=[
            RunbookStep((step.since - start) / SECOND, (step.time - step.since) / SECOND, *texts)
            for step in record.steps
            for texts in [[text[:_TEXT] for text in (step.what, step.command, step.source, step.error)]]
        ],
    )
    remarks = [promise.sentence, _ONE_MOMENT]
    if (recovered := record.recovered) and audit.is_complete:
        books = Books(history, audit)
        is_lost = np.isin(audit.ids, audit.lost)
        is_torn = audit.is_torn
        found = books.balances()
        aftermath = replace(
            aftermath,
            lost_seconds=max(start - int(books.ended[is_lost].min(initial=start)), 0) / SECOND,
            torn=Transfers(int(is_torn.sum()), int(books.amounts[is_torn].sum()), audit.ids[is_torn][:_IDS].tolist()),
            surplus=sum(found.values()) - balance * len(found),
        )
        remarks[1:1] = _remarks_on(aftermath, sum(account % 2 == 0 for account in recovered.unvouched))
    timestamps = timestamps_of(history, record)
    return replace(
        row, aftermath=aftermath, remarks=[*remarks, *(timestamps.remarks() if timestamps else ()), *row.remarks]
    )


def _remarks_on(aftermath: Aftermath, unvouched: int) -> list[str]:
    found = []
    if aftermath.lost_seconds:
        found.append(f"The oldest lost payment was acknowledged {aftermath.lost_seconds:.1f} s before the disaster.")
    if (torn := aftermath.torn) and torn.count:
        found.append(f"The recovery tore {count(torn.count, 'payment')}: the total is off by {aftermath.surplus:+,}.")
    if unvouched:
        found.append(f"No survivor could vouch for {count(unvouched, 'account')}, as in a region that PD made empty.")
    return found
