"""A bank on a store that is sound, driven through a client that may carry out a commit by half."""

from quorumquake.harness.core.op import Op
from tests.checkers.conftest import follow

EACH = 50  # in each account at the beginning


class SoundStore:
    """Versions by commit_ts; optimistic transactions on snapshots, checked only where they write."""

    def __init__(self, accounts):
        self.now = 10
        self.chains = {account: [(0, [account, EACH, 0, 0, -1])] for account in range(accounts)}

    def tick(self):
        self.now += 1
        return self.now

    def at(self, account, ts):
        """Return the record at a timestamp; None for a closed account."""
        return next(record and list(record) for when, record in reversed(self.chains[account]) if when <= ts)

    def commit(self, start_ts, writes):
        """Write records by account; None closes an account."""
        if any(self.chains[account][-1][0] > start_ts for account in writes):
            return None
        ts = self.tick()
        for account, record in writes.items():
            self.chains[account].append((ts, record))
        return ts


class HalfBank:
    """Draws a history of concurrent transfers, some committed by half, and reads; then final reads and readbacks.

    One more account than ``accounts`` is opened and closed again and again.
    """

    def __init__(self, rng, size, *, accounts=3, half=0.3, share=1.0):
        self.rng, self.size, self.half, self.share = rng, size, half, share
        self.store = SoundStore(accounts)
        self.accounts = accounts
        self.store.chains[accounts] = [(0, None)]
        self.last = [accounts, 0, 0, 0, -1]  # the last record of the account that is opened and closed
        self.balance = 0  # what is in it, as far as it is known
        self.changing = False  # a transfer that opens or closes it is running
        self.ops = []
        self.ids = 0
        self.dropped = {}  # id of a transfer -> accounts that it never wrote
        self.acknowledged = {}  # id -> (commit_ts, accounts)
        self.open = {}

    def add(self, process, kind, f, value, error=None):
        self.ops.append(Op(len(self.ops), 1000 * len(self.ops), process, kind, f, value, error))

    def draw(self):
        for _ in range(self.size):
            process = self.rng.randrange(4)
            if process in self.open:
                self.open.pop(process)()
            elif not self.changing and self.rng.random() < 0.2:
                self.open_or_close(process)
            elif self.rng.random() < 0.6:
                self.transfer(process, *sorted(self.rng.sample(range(self.accounts), 2)))
            else:
                self.read(process)
        for process in list(self.open):
            self.open.pop(process)()
        self.read(0)
        self.open.pop(0)()
        self.read_back()
        return self.ops

    def number(self):
        self.ids += 1
        return self.ids

    def open_or_close(self, process):
        other, self.changing = self.rng.randrange(self.accounts), True
        if self.balance:
            self.transfer(process, self.accounts, other, amount=self.balance, closes=True)
        else:
            self.transfer(process, other, self.accounts, last=self.last)

    def transfer(self, process, source, target, **more):
        value = {"id": self.number(), "from": source, "to": target, "amount": 1, "mode": "optimistic"} | more
        self.add(process, "invoke", "transfer", value)
        ts = self.store.tick()
        reads = [self.store.at(account, ts) or more.get("last") for account in (source, target)]
        if "closes" in more and (reads[0] is None or reads[0][1] != value["amount"]):
            # An earlier transfer that opened or closed it was acknowledged, but did not happen.
            self.changing = False
            self.balance = reads[0][1] if reads[0] else self.balance
            read = [record for record in reads if record]
            self.add(process, "fail", "transfer", value | {"ts": ts, "read": read}, "not-empty")
            return
        writes = follow(value["id"], reads, value["amount"])
        done = value | {"ts": ts, "read": reads, "write": writes}

        def end():
            self.changing = self.changing and not more
            dropped = set()
            if self.rng.random() < self.half:
                dropped = set(self.rng.choice([(source,), (target,), (source, target)]))
            kept = {record[0]: record for record in writes if record[0] not in dropped}
            if "closes" in more and source in kept:
                kept[source] = None
            commit_ts = self.store.commit(ts, kept)
            if commit_ts is None:
                self.add(process, "fail", "transfer", done, "write-conflict")
                return
            self.acknowledged[value["id"]] = (commit_ts, [source, target])
            if more:
                self.last = next(record for record in writes if record[0] == self.accounts)
                self.balance = self.last[1]
            if dropped:
                self.dropped[value["id"]] = dropped
            self.add(process, "ok", "transfer", done | {"commit_ts": commit_ts})

        self.open[process] = end

    def read(self, process):
        via = self.rng.choice(["batch_get", "snapshot", "old-snapshot"])
        value = {"id": self.number(), "via": via}
        self.add(process, "invoke", "read", value)
        ts = self.rng.randint(10, self.store.now) if via == "old-snapshot" else self.store.tick()

        def end():
            self.add(process, "ok", "read", value | {"ts": ts, "read": self.records(self.store.chains, ts)})

        self.open[process] = end

    def records(self, accounts, ts):
        found = (self.store.at(account, ts) for account in sorted(accounts))
        return [record for record in found if record]

    def read_back(self):
        for number, (ts, accounts) in self.acknowledged.items():
            if self.rng.random() < self.share:
                value = {"id": self.number(), "of": number, "ts": ts, "accounts": accounts}
                self.add(0, "invoke", "readback", value)
                self.add(0, "ok", "readback", value | {"read": self.records(accounts, ts)})
