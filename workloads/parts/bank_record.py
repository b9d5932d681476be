"""The value in the store under an account's key: canonical bytes that no fault can change unnoticed.

A record says which version of the account it is, which operation wrote it and which wrote the version before. So every
read tells exactly which write it saw, and the version order of an account is known even across operations whose outcome
is unknown. The SHA-256 covers the run and the account too: a record under the wrong key is corrupt.
"""

import hashlib

import msgspec

from quorumquake.workloads.parts.client import REGIONS, Keyspace


class CorruptRecord(Exception):
    """A key of an account has a value that no transfer of this run can have written.

    Attributes:
        account: the number of the account.
        data: the value.
    """

    def __init__(self, account: int, data: bytes) -> None:
        super().__init__(f"corrupt record of account {account}")
        self.account = account
        self.data = data


class AccountRecord(msgspec.Struct, frozen=True):
    """One version of one account.

    Attributes:
        account: the number of the account.
        balance: its money; below 0 only if a promise was broken.
        version: 0 for the initial record, one more with each transfer.
        writer: id of the operation that wrote it; 0 is the set-up.
        previous: id of the writer of ``version - 1``; -1 for the initial record.
    """

    account: int
    balance: int
    version: int
    writer: int
    previous: int

    def row(self) -> list[int]:
        """Return ``[account, balance, version, writer, previous]``, the record's form in the history."""
        return [self.account, self.balance, self.version, self.writer, self.previous]

    def successor(self, balance: int, writer: int) -> AccountRecord:
        """Return the next version of the account."""
        return AccountRecord(self.account, balance, self.version + 1, writer, self.writer)


class _Stored(msgspec.Struct, forbid_unknown_fields=True):
    balance: int
    version: int
    writer: int
    previous: int
    sha256: str


_DECODER = msgspec.json.Decoder(_Stored)


def initial_record(account: int, balance: int) -> AccountRecord:
    """Return the record that the set-up writes."""
    return AccountRecord(account, balance, version=0, writer=0, previous=-1)


class RecordCodec:
    """Converts the records of one run to bytes and back."""

    def __init__(self, run_id: str) -> None:
        self._run_id = run_id
        self._last: dict[int, tuple[bytes, AccountRecord]] = {}  # of each account; most reads find it unchanged

    def in_epoch(self, epoch: int) -> RecordCodec:
        """Return the codec of a later epoch, in which a record of another one is corrupt."""
        return RecordCodec(f"{self._run_id}/{epoch}")

    def encode(self, record: AccountRecord) -> bytes:
        """Return the record as a JSON object in canonical form."""
        body = (
            f'"balance":{record.balance},"version":{record.version},'
            f'"writer":{record.writer},"previous":{record.previous}'
        )
        digest = hashlib.sha256(f"{self._run_id}\x1f{record.account}\x1f{body}".encode()).hexdigest()
        return f'{{{body},"sha256":"{digest}"}}'.encode()

    def decode(self, account: int, data: bytes) -> AccountRecord:
        """Return the record in ``data``, the value of the key of ``account``.

        Raises:
            CorruptRecord: ``data`` is not, byte for byte, what ``encode`` makes of a record of this account.
        """
        last = self._last.get(account)
        if last is not None and last[0] == data:
            return last[1]
        try:
            stored = _DECODER.decode(data)
        except msgspec.DecodeError, UnicodeDecodeError:
            raise CorruptRecord(account, data) from None
        record = AccountRecord(account, stored.balance, stored.version, stored.writer, stored.previous)
        # Comparing with what we would write checks the digest and the form at once.
        if self.encode(record) != data:
            raise CorruptRecord(account, data)
        self._last[account] = data, record
        return record


class AccountKeys(Keyspace):
    """The keys of the accounts ``0 .. accounts-1``, in the order of the accounts.

    In a later epoch each key has a suffix. So an account stays in its region, at which the faults aim.
    """

    def __init__(self, run_id: str, accounts: int, epoch: int = 0, *, workload: str = "bank") -> None:
        super().__init__(workload, run_id)
        self.keys = tuple(self.key_in_epoch(account, epoch) for account in range(accounts))
        self._run_id = run_id
        self._workload = workload
        self._account_of = {key: account for account, key in enumerate(self.keys)}

    def in_epoch(self, epoch: int) -> AccountKeys:
        """Return the keys of the same accounts for ``epoch``, a part of a long run that has keys of its own."""
        return AccountKeys(self._run_id, len(self.keys), epoch, workload=self._workload)

    def key_in_epoch(self, account: int, epoch: int) -> bytes:
        """Return the key that an account has in any epoch."""
        return self.start + b"%08d" % account + (b"/%d/" % epoch if epoch else b"")

    def is_of_later_epoch(self, key: bytes) -> bool:
        """Whether ``key`` is the key of an account with the suffix of a later epoch."""
        return key.endswith(b"/") and key.rsplit(b"/", 2)[0] in self._account_of

    def account_of(self, key: bytes) -> int:
        """Return the account of a key; for other keys the number after the last account."""
        return self._account_of.get(key, len(self.keys))

    def split_keys(self) -> tuple[bytes, ...]:
        """Return the keys at which regions are split, so that all have about as many accounts."""
        accounts = len(self.keys)
        regions = min(REGIONS, accounts)
        return tuple(self.keys[accounts * i // regions] for i in range(1, regions))
