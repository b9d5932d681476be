"""TiKV's records of the keys of anomalies, from each replica, as ``records.json`` has them. No verdict depends on them.

Keys are those that a client passes to its library: with the prefix of the run, and without that of a keyspace.
"""

from typing import Literal

import msgspec

from quorumquake.harness.history.run_folder import RunFolder, read_json

Occasion = Literal["first-anomaly", "after-check"]


class StoredValue(msgspec.Struct, frozen=True):
    """A value in a store.

    Attributes:
        head: its first bytes. With ``--value-size``, those of the workload's value, without length and padding.
        size: the number of stored bytes.
        crc32: the checksum of all stored bytes.
    """

    head: bytes
    size: int
    crc32: int


class LockRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The lock of a key. Its ``type`` is ``Put``, ``Del``, ``Lock`` or ``PessimisticLock``."""

    type: str
    start_ts: int
    primary: bytes
    value: StoredValue | None = None


class WriteRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """A record of the column family ``write``.

    Attributes:
        type: ``Put``, ``Del``, ``Lock`` or ``Rollback``.
        commit_ts: for a rollback, its ``start_ts``.
        value: that of a ``Put``, from the record or from the column family ``default``; None if neither has one.
        omitted_before: how many records between this one and the next older one of the list were left out.
        is_protected: whether it is a rollback that a later one must not replace.
    """

    type: str
    start_ts: int
    commit_ts: int
    value: StoredValue | None = None
    omitted_before: int = 0
    is_protected: bool = False


class OrphanValue(msgspec.Struct, frozen=True):
    """A value of the column family ``default`` to which neither a ``Put`` nor the lock refers."""

    start_ts: int
    value: StoredValue


class Peer(msgspec.Struct, frozen=True):
    """A member of a region's Raft group. Its ``role`` is TiKV's word, such as ``Voter`` or ``Learner``."""

    id: int
    store: int
    role: str


class Region(msgspec.Struct, frozen=True, omit_defaults=True):
    """A region, as PD or one replica knows it.

    Attributes:
        version: the part of its epoch that counts splits and merges.
        conf_ver: the part of its epoch that counts changes of peers.
        start_key: encoded and in hexadecimal, as in TiKV's logs. On a user's cluster, a bound may be a foreign key.
        leader_store: 0 if it is unknown, as always in the view of a replica.
    """

    id: int
    version: int
    conf_ver: int
    peers: list[Peer] = []
    start_key: str = ""
    end_key: str = ""
    leader_store: int = 0


class ReplicaRecords(msgspec.Struct, frozen=True, omit_defaults=True):
    """What one store holds of a key.

    Attributes:
        node: the name of the store in the run, or else its address.
        missing: why the records could not be read; empty if they were.
        lock: never a pessimistic lock that the leader keeps only in memory.
        writes: the newest first. Of many, the newest, the oldest and those around the timestamps of the anomalies.
        cut: why the store was asked only for a part of the records; empty if it was asked for all.
        region: the replica's own view.
        state: TiKV's word for the state of the peer: ``Normal``, ``Applying``, ``Merging``, ``Tombstone``.
        applied_index: before the records were read.
        applied_index_after: after they were read. Only if both are equal do the records belong to one index.
        safe_ts: up to this timestamp the replica serves stale reads.
        position_missing: why one of the last five fields is empty.
    """

    store: int
    node: str
    missing: str = ""
    lock: LockRecord | None = None
    writes: list[WriteRecord] = []
    orphan_values: list[OrphanValue] = []
    cut: str = ""
    region: Region | None = None
    state: str = ""
    applied_index: int | None = None
    applied_index_after: int | None = None
    safe_ts: int | None = None
    position_missing: str = ""


class KeyRecords(msgspec.Struct, frozen=True, omit_defaults=True):
    """The records of one key on all replicas.

    Attributes:
        name: what the history calls the key, such as ``3`` for an account.
        encoded: the key as TiKV's logs have it: with its keyspace, encoded, and in hexadecimal.
        around: the timestamps of the anomalies' operations, near which records were kept.
        region: PD's view.
        missing: why no replica was asked.
        ops: the operations of the anomalies that are about this key, numbered as ``Anomaly.ops``.
        epoch: in a long run, the epoch whose history has ``ops``.
    """

    key: bytes
    name: str = ""
    encoded: str = ""
    around: list[int] = []
    region: Region | None = None
    replicas: list[ReplicaRecords] = []
    missing: str = ""
    ops: list[int] = []
    epoch: int | None = None


class Capture(msgspec.Struct, frozen=True, omit_defaults=True):
    """The records that were read at one time.

    Attributes:
        time: when the reading began, in ns since the start of the run.
        safe_point: of garbage collection, after the reading: older records may be gone. None if it is unknown.
        keys: those of the most important anomaly first.
        omitted_keys: how many further keys the anomalies have.
        missing: why no key has records.
    """

    occasion: Occasion
    time: int
    safe_point: int | None = None
    keys: list[KeyRecords] = []
    omitted_keys: int = 0
    missing: str = ""


def read_captures(folder: RunFolder) -> list[Capture]:
    """Return the MVCC records that a run has saved, the earliest capture first; none if it has no such file.

    Raises:
        UsageError: the file is damaged.
    """
    return read_json(folder.records, list[Capture], "a list of MVCC records") or []
