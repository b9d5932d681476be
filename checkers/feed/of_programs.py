"""Turns what a fuzz program has received into records of the feed, so that it meets the same rules as a run."""

from collections.abc import Iterator, Sequence

from quorumquake.checkers.feed.checker import anomalies_in
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records import feed
from quorumquake.harness.records.commits import END, Attempt, Began, Outcome, Read
from quorumquake.harness.records.fuzz.steps import INITIAL, FeedStream, StepOutcome

ClientCommits = Sequence[Attempt | Outcome]


def judge_streams(
    key: str, streams: Sequence[FeedStream], commits: ClientCommits, closing: StepOutcome
) -> Iterator[Anomaly]:
    """Yield the anomalies of the streams of one key. Each begins with the program, and so is judged alone.

    Args:
        key: the name of the key.
        streams: what the step ``subscribe`` has received.
        commits: the transactions that tried to commit, with only their writes of this key.
        closing: the last read of the program.
    """
    for number, stream in enumerate(streams, start=1):
        entries: list[feed.Entry] = [
            Began(stream.checkpoint, {key: INITIAL[key]}, ""),
            *commits,
            feed.Opened(number, "", END, stream.checkpoint, stream.region, f"store {stream.store}"),
        ]
        for place, event in enumerate(stream.events):
            if event.kind == "resolved":
                entries.append(feed.Received(number, place, [], event.ts))
            else:
                row = feed.Row(event.kind, key, event.start_ts, event.ts, event.is_delete, event.value, event.old_value)
                entries.append(feed.Received(number, place, [row]))
        if closing.status == "ok":
            entries.append(Read(closing.ts, {key: dict(closing.values)[key]}))
        yield from anomalies_in(entries)
