"""CPU seconds and peak memory of the check of a change feed. The goal is 10 s and 1 GB for a million events.

    python benchmarks/bench_feed.py [EVENTS]

The record is that of a bank with 48 accounts in 8 regions, at 1,000 transfers a second. A transfer has four events.
It reads its two accounts, every fifth is followed by a read of all accounts, and each second one subscription restarts.
"""

import itertools
import random
import resource
import sys
import tempfile
import time
from collections.abc import Iterator

import msgspec

from quorumquake.checkers.feed.checker import FeedChecker
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.records import feed
from quorumquake.harness.records.commits import END, Attempt, Began, Complete, Outcome, Read, Tick, brief
from quorumquake.harness.records.feed import FEED

KEYS = [f"{account:08}" for account in range(48)]
IN_REGION = 6
BORDERS = ["", *KEYS[IN_REGION::IN_REGION], END]
REGIONS = len(BORDERS) - 1


def entries(transfers: int) -> Iterator[feed.Entry]:
    draw = random.Random(1)
    ts = 460_000_000_000_000_000
    balances = dict.fromkeys(KEYS, 100)
    values = dict.fromkeys(KEYS, brief(b'{"balance":100,"version":0}'))
    names = itertools.count()
    subscriptions = {}

    def sent(region: int, rows: list[feed.Row], resolved_ts: int = 0) -> feed.Received:
        name, numbers = subscriptions[region]
        return feed.Received(name, next(numbers), rows, resolved_ts)

    def subscribe(region: int) -> Iterator[feed.Entry]:
        if region in subscriptions:
            yield feed.Closed(subscriptions[region][0], "dropped")
        name, _ = subscriptions[region] = next(names), itertools.count()
        yield feed.Opened(name, BORDERS[region], BORDERS[region + 1], ts, region, "kv1")
        yield sent(region, [feed.Row("initialized")])

    yield Began(ts, values, "qq/")
    for region in range(REGIONS):
        yield from subscribe(region)
    for number in range(1, transfers + 1):
        ts += 2
        pair = draw.sample(KEYS, 2)
        balances[pair[0]] -= 1
        balances[pair[1]] += 1
        writes = {key: brief(b'{"balance":%d,"version":%d}' % (balances[key], number)) for key in pair}
        yield Read(ts - 1, {key: values[key] for key in pair})
        yield Attempt(ts - 1, writes)
        for key, value in writes.items():
            yield sent(int(key) // IN_REGION, [feed.Row("prewrite", key, ts - 1, value=value, old_value=values[key])])
            yield sent(int(key) // IN_REGION, [feed.Row("commit", key, ts - 1, ts)])
        yield Outcome(ts - 1, ts)
        values |= writes
        if number % 5 == 0:
            yield Read(ts, values, "", END)
        if number % 1000 == 0 or number == transfers:
            yield from (sent(region, [], ts) for region in range(REGIONS))
            yield Tick(number * MILLISECOND, ts, is_main_phase=True)
            yield from subscribe(draw.randrange(REGIONS))
    yield Complete()


def main(events: str = "1000000") -> None:
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read", None)])  # only an anomaly needs it
    with tempfile.TemporaryFile() as file:
        file.writelines(msgspec.json.encode(entry) + b"\n" for entry in entries(int(events) // 4))
        size = file.tell()
        file.seek(0)
        started = time.process_time()
        verdict = FeedChecker(FEED.parse(file), 100 * len(KEYS)).check(history, CheckContext())
        took = time.process_time() - started
    if verdict.valid is not True:
        sys.exit(f"the record must be valid: {verdict.note or verdict.anomalies[0].explanation}")
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1000
    print(f"{verdict.details['events']:,} events, {size / 1e6:.0f} MB of record: {took:.1f} s of CPU, {peak:.0f} MB")


if __name__ == "__main__":
    main(*sys.argv[1:])
