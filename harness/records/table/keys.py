"""The keys of the workload ``table``, in TiDB's encoding. ``cluster/go/table/query.go`` makes the same ones.

A row's key has its account. An entry of the index has the balance and the account.
"""

from typing import Final

# "t" and the id of the table. The id is below TiDB's limit of 2^48, and spells our usual prefix.
TABLE_PREFIX: Final = b"t\x80\x00qq/tb/"
TABLE_END: Final = TABLE_PREFIX[:-1] + b"0"  # "0" follows "/"
ROWS: Final = TABLE_PREFIX + b"_r"

_SIGN: Final = 1 << 63
_INT: Final = b"\x03"  # precedes each number in an index
_INDEX: Final = TABLE_PREFIX + b"_i" + (_SIGN + 1).to_bytes(8)


def row_key(account: int) -> bytes:
    """Return the key of an account's row."""
    return ROWS + _ordered(account)


def index_key(balance: int, account: int) -> bytes:
    """Return the key of an account's entry in the index on the balance."""
    return _INDEX + _INT + _ordered(balance) + _INT + _ordered(account)


def table_key_name(key: bytes) -> str:
    """Return ``account 7`` or ``index entry 95/7``; empty for any other key."""
    account = int.from_bytes(key[-8:]) - _SIGN
    if key == row_key(account):
        return f"account {account}"
    balance = int.from_bytes(key[-17:-9]) - _SIGN
    return f"index entry {balance}/{account}" if key == index_key(balance, account) else ""


def _ordered(number: int) -> bytes:
    return (number + _SIGN).to_bytes(8)
