"""The keys under which TiKV has the keys of a run that goes through TiDB: they are the primary keys of a table's rows.

A prefix contains the id of its run, so one table of prefixes can serve the whole process. The order of keys stays.
"""

from typing import Final

from quorumquake.harness.core.stored_keys import decode_key, encode_key

_GROUP: Final = 9  # bytes of an encoded key that stand for 8 of the key

_rows_of: dict[bytes, bytes] = {}  # by the prefix of a run's keys: the prefix of its table's rows


def keep_in_table(prefix: bytes, table_id: int) -> None:
    """Declare that the keys with this prefix are rows of a table whose primary key is one clustered column of bytes."""
    if prefix:
        _rows_of[prefix.removesuffix(b"/")] = b"t%b_r\x01" % (table_id | 1 << 63).to_bytes(8)  # also the range's end


def stored(key: bytes) -> bytes:
    """Return the key of the row that has a workload's key. A key in no table stays as it is."""
    return next((rows + encode_key(key) for prefix, rows in _rows_of.items() if key.startswith(prefix)), key)


def stored_prefix(prefix: bytes) -> bytes:
    """Return a prefix of the rows of all keys with this prefix. It covers only whole groups of 8 bytes."""
    return prefix if (row := stored(prefix)) == prefix else row[:-_GROUP]


def key_of_row(row: bytes) -> bytes:
    """Return the workload's key, given what ``stored`` has returned. Any other key stays as it is."""
    for prefix, rows in _rows_of.items():
        if row.startswith(rows) and (key := decode_key(row[len(rows) :])).startswith(prefix):
            return key
    return row
