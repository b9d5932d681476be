"""Describes a message, an entry or a request in one line."""

from typing import Final

from quorumquake.harness.core.broken_rule import Sighting
from quorumquake.harness.core.stored_keys import decode_key
from quorumquake.harness.history.store_message import HELD, LOST, Command, Entry, Lock, Message, Write
from quorumquake.harness.history.traced_request import TracedRequest

_KEYSPACE_BYTES: Final = 4  # "x" and the number of the keyspace
_KINDS: Final = frozendict({"P": "put", "D": "delete", "L": "lock", "S": "pessimistic", "H": "shared"})
_FATES: Final = frozendict({LOST: " (the Raft proxy lost it)", HELD: " (the Raft proxy held it)"})


def client_key(stored: bytes) -> bytes:
    """Return a key as a client names it."""
    key = decode_key(stored)
    return key[_KEYSPACE_BYTES:] if key.startswith(b"x") else key


def key_name(stored: bytes) -> str:
    """Return a key as a client names it, in quotes and with escapes."""
    return repr(client_key(stored))[1:]


def message_line(message: Message) -> Sighting:
    """Describe a message by the fields that matter for its type."""
    term = [f"term {message.term}"] if message.term else []
    text = ", ".join([f"{message.type} of peer {message.sender}", *term, *_facts(message)])
    text += _FATES.get(message.fate, "")
    return Sighting(message.time, f"{message.link} region {message.region}: {text}")


def entry_line(message: Message, entry: Entry, key: bytes = b"") -> Sighting:
    """Describe an entry of an append; with ``key``, only what it does to that key."""
    command = entry.command
    changes = [_write_words(write) for write in command.writes if write.key == key]
    changes += [_lock_words(lock) for lock in command.locks if lock.key == key]
    what = f"on {key_name(key)}, {' and '.join(changes)}" if changes else _command_words(command)
    place = f"{message.link} region {message.region}: entry {entry.index} of term {entry.term}"
    return Sighting(message.time, f"{place}: {what}")


def request_line(request: TracedRequest) -> Sighting:
    """Describe a request that leaves its client."""
    return Sighting(request.sent, f"a client sends {request.type} of {request.start_ts} to region {request.region}")


def answer_line(request: TracedRequest) -> Sighting:
    """Describe the successful answer to a request."""
    assert request.answer is not None
    text = f"a client learns from region {request.region} that {request.type} of {request.start_ts} has succeeded"
    return Sighting(request.answer.time, text)


def _facts(message: Message) -> list[str]:  # noqa: PLR0911 (one for each type)
    last = f"entry {message.index} of term {message.log_term}"
    match message.type:
        case "append":
            carried = [f"up to entry {message.entries[-1].index}"] if message.entries else []
            return [f"after {last}", *carried, f"commit {message.commit}"]
        case "append-response" if message.reject:
            return [f"lacks entry {message.index}", f"matches up to {message.hint} at most"]
        case "append-response":
            return [f"has entry {message.index}", f"commit {message.commit}"]
        case "heartbeat" | "heartbeat-response":
            return [f"commit {message.commit}"]
        case "vote" | "pre-vote" | "transfer-vote":
            return [f"its log ends with {last}"]
        case "vote-response":
            return [f"for peer {message.receiver}"]
        case "snapshot" if message.state:
            return [f"up to {last}", f"version {message.state.version}", f"conf_ver {message.state.conf_ver}"]
        case "check-leader":
            return [f"safe timestamp {message.safe_ts} at index {message.index}"]
        case _:
            return [f"index {message.index}"] if message.index else []


def _command_words(command: Command) -> str:
    words = f"{command.kind} at version {command.version}" if command.version else command.kind
    return f"{words}, min_index {command.index}" if command.kind == "prepare-merge" else words


def _lock_words(lock: Lock) -> str:
    if not lock.kind:
        return "removes the lock"
    bound = f", min_commit_ts {lock.min_commit_ts}" if lock.min_commit_ts else ""
    return f"writes a lock of {lock.start_ts} ({_KINDS.get(lock.kind)}{bound})"


def _write_words(write: Write) -> str:
    if not write.kind:
        return f"removes the record at {write.ts}"
    if write.kind == "R":
        return f"writes {'a protected' if write.is_protected else 'an unprotected'} rollback of {write.start_ts}"
    mark = f", marked as the rollback of {write.ts}" if write.marks_rollback else ""
    return f"commits a {_KINDS.get(write.kind)} of {write.start_ts} at {write.ts}{mark}"
