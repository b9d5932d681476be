"""Constructs records of the messages between stores, for the rules of Raft and Percolator."""

import zlib

import msgspec

from quorumquake.harness.core.stored_keys import encode_key
from quorumquake.harness.history.store_message import (
    FIRST_INDEX,
    PASSED,
    VOTER,
    Batch,
    Command,
    Entry,
    Lock,
    Message,
    NewRegion,
    Region,
    Write,
)
from quorumquake.harness.history.traced_request import StoreAnswer, TracedRequest

A, B, M, Z = (encode_key(b"qq/" + name) for name in (b"a", b"b", b"m", b"z"))


class Wire:
    """A record in the making, with the requests of clients on the same clock."""

    def __init__(self):
        self.batches = [Batch([])]
        self.requests = []
        self.time = 0

    def tick(self):
        self.time += 1000
        return self.time

    def gap(self):
        self.batches.append(Batch([], follows_gap=True))

    def collect_garbage(self, safe_point):
        self.batches.append(Batch([], safe_point=safe_point))

    def ask(self, kind, start_ts, keys=(b"qq/a",), **fields):
        self.requests.append(TracedRequest(kind, self.tick(), start_ts=start_ts, keys=keys, **fields))
        return self.requests[-1]

    def answer(self, request, **fields):
        request.answer = StoreAnswer(self.tick(), **fields)


class Raft:
    """A region with the peers 1, 2 and 3, which 1 leads. Its methods send what a sound TiKV sends."""

    def __init__(self, wire, region=1, version=1, *, is_split_off=False):
        self.wire, self.region, self.version = wire, region, version
        self.conf_ver = 1
        self.index = self.committed = self.term = self.last_term = FIRST_INDEX - 1
        self.members = ((1, VOTER), (2, VOTER), (3, VOTER))
        self.elect(1)
        if not is_split_off:
            self.snapshot()

    def send(self, kind, sender, receiver, fate=PASSED, **fields):
        fields = {"term": self.term, "version": self.version, "conf_ver": self.conf_ver} | fields
        link = f"kv{sender}>kv{receiver}"
        message = Message(self.wire.tick(), kind, fate, link, self.region, sender, receiver, **fields)
        self.wire.batches[-1].messages.append(message)
        return message

    @property
    def followers(self):
        return [peer for peer, _ in self.members if peer != self.leader]

    def campaign(self, leader, voters=None):
        self.term, self.leader = self.term + 1, leader
        self.send("vote", leader, self.followers[0], index=self.index, log_term=self.last_term)
        for voter in self.followers if voters is None else voters:
            self.send("vote-response", voter, leader)

    def elect(self, leader, voters=None):
        self.campaign(leader, voters)
        self.apply("other")

    def propose(self, kind="write", **fields):
        command = Command(kind, **{"version": self.version, "conf_ver": self.conf_ver} | fields)
        entry = Entry(self.index + 1, self.term, zlib.crc32(msgspec.msgpack.encode(command)), command)
        header = {"index": self.index, "log_term": self.last_term, "commit": self.committed}
        for peer in self.followers:
            self.send("append", self.leader, peer, entries=(entry,), **header)
        self.index, self.last_term = entry.index, self.term

    def acknowledge(self, *peers):
        for peer in peers or self.followers:
            self.send("append-response", peer, self.leader, index=self.index, commit=self.committed)
        self.committed = self.index

    def beat(self, *peers):
        for peer in peers or self.followers:
            self.send("heartbeat", self.leader, peer, commit=self.committed)
            self.send("heartbeat-response", peer, self.leader, commit=self.committed)

    def apply(self, kind="write", **fields):
        self.propose(kind, **fields)
        self.acknowledge()
        self.beat()

    def skip_entry(self):
        """Commit an entry that the record lacks."""
        self.wire.gap()
        self.index = self.committed = self.index + 1

    def state(self, start=b"", end=b""):
        return Region(self.region, self.version, self.conf_ver, start, end, self.members)

    def snapshot(self):
        self.send("snapshot", self.leader, 3, index=self.index, log_term=self.last_term, state=self.state())

    def announce(self, safe_ts, index=None):
        self.send("check-leader", self.leader, 0, index=index or self.index, safe_ts=safe_ts)

    def read_index(self, index, read_id=b"r"):
        self.send("read-index", 3, self.leader, read_id=read_id, term=0)
        self.send("read-index-response", self.leader, 3, read_id=read_id, index=index)

    def split(self, region, key):
        """Give the keys below ``key`` to a new region, and return that."""
        self.apply("split", new_regions=(NewRegion(region, b"", key, (1, 2, 3)),))
        self.version += 1
        return Raft(self.wire, region, self.version, is_split_off=True)

    def absorb(self, source, start, end):
        source.apply("prepare-merge", index=source.index + 1)
        source.version, source.conf_ver = source.version + 1, source.conf_ver + 1
        self.apply("commit-merge", index=source.index, other=source.state(start, end))
        self.version = max(self.version, source.version) + 1

    def prewrite(self, key, start_ts, kind="P", primary=A, **fields):
        self.apply(locks=(Lock(key, kind, start_ts, primary, **fields),))

    def commit(self, key, start_ts, ts, kind="P"):
        self.apply(locks=(Lock(key),), writes=(Write(key, ts, kind, start_ts),))

    def roll_back(self, key, start_ts, *, is_protected=True, unlocks=False):
        self.apply(locks=(Lock(key),) * unlocks, writes=(Write(key, start_ts, "R", start_ts, is_protected),))
