"""The parts of a story. Times are in ns since the start of the run. Texts may be hostile, so escape them."""

import msgspec

from quorumquake.harness.core.broken_rule import Breach


class StoryTxn(msgspec.Struct, frozen=True):
    """A transaction that matters to the finding.

    Attributes:
        op: the index of its invocation, as in ``Anomaly.ops``.
        label: its name in all sentences, ``T17``.
        title: its operation in a few words.
        role: its part in the finding, such as ``missed the write``; may be empty.
        outcome: ``ok``, ``fail``, ``info`` or ``pending``.
        is_of_client: False for a step of the nemesis, which has no link to the timeline.
    """

    op: int
    label: str
    title: str
    role: str
    outcome: str
    begin_ns: int
    end_ns: int | None
    start_ts: int | None = None
    commit_ts: int | None = None
    is_of_client: bool = True

    @property
    def timestamps(self) -> str:
        """Its known timestamps: ``start_ts 5, commit_ts 7``."""
        known = {"start_ts": self.start_ts, "commit_ts": self.commit_ts}
        return ", ".join(f"{name} {ts}" for name, ts in known.items() if ts)


class Step(msgspec.Struct, frozen=True):
    """A request, or an event of its region, such as a new leader.

    Attributes:
        time: when the request was sent, or the event happened.
        who: the label of the sender, or the server of the event.
        what: the request with its timestamps, or the event.
        where: the store and the region.
        answer: what the store answered, and when.
        fault: what the harness did to the request.
        is_central: whether a short version of the story needs it.
    """

    time: int
    who: str
    what: str
    where: str = ""
    answer: str = ""
    fault: str = ""
    is_central: bool = True


class VersionRow(msgspec.Struct, frozen=True):
    """A lock or a write record of the key.

    Attributes:
        kind: ``put``, ``delete``, ``rollback`` and so on.
        writer: the label of its transaction; empty if that is no part of the story.
        stores: the replicas that hold it.
        mark: its part in the finding, such as ``read by T17``.
        differs: the replicas that lack it, although neither lag nor garbage collection explains that.
    """

    kind: str
    start_ts: int
    commit_ts: int | None
    writer: str
    stores: list[str]
    mark: str = ""
    differs: list[str] = []


class VersionTable(msgspec.Struct, frozen=True):
    """What the stores hold of one key, newest first. ``notes`` has sentences on the time, region and replicas."""

    key: str
    rows: list[VersionRow]
    notes: list[str]


class StoryFault(msgspec.Struct, frozen=True):
    """A fault in one sentence. ``kind`` is as in ``InjectedFault``."""

    kind: str
    sentence: str


class StoryLine(msgspec.Struct, frozen=True):
    """A line of a server's log."""

    time: int
    node: str
    text: str


class Crash(msgspec.Struct, frozen=True):
    """What a server logged when it ended by itself."""

    node: str
    panic: str
    backtrace: list[str]


class Story(msgspec.Struct):
    """The leading anomaly of a run, with the evidence. It never changes a verdict.

    Only ``logs`` and ``crash`` have whole lines of the servers' logs. No other field has the bounds of a region.

    Attributes:
        anomaly: its position in ``Results.anomalies()``.
        title: its standard name and the key: ``Lost update: account 34``.
        sentence: what the history proves.
        observed: the recorded facts that matter most, as sentences.
        inferred: what these facts suggest, but do not prove.
        steps: in the order of time.
        touching: the faults that hit these operations, their region or its stores.
        coinciding: the faults that only happened at the same time.
        logs: the lines that name these timestamps, keys or regions.
        missing: a sentence for each kind of evidence that the run lacks, with the reason.
        store: the store that answered the wrong read; empty if the trace does not say.
        cause: sentences that name a broken rule as the likely cause; empty if none is near.
        breach: the breach of that rule to which ``cause`` refers.
        regions: the regions in which the anomaly happened, as far as the evidence says.
    """

    anomaly: int
    title: str
    sentence: str
    transactions: list[StoryTxn] = []
    observed: list[str] = []
    inferred: list[str] = []
    steps: list[Step] = []
    versions: list[VersionTable] = []
    touching: list[StoryFault] = []
    coinciding: list[StoryFault] = []
    logs: list[StoryLine] = []
    crash: Crash | None = None
    missing: list[str] = []
    store: str = ""
    cause: str = ""
    breach: Breach | None = None
    regions: list[int] = []

    @property
    def has_evidence(self) -> bool:
        """Whether it says more than the history does. If not, reports lead with the first incident."""
        return bool(self.steps or self.versions or self.crash or self.touching or self.cause)
