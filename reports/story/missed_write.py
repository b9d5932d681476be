"""Describes a read that came after the write that it missed, and decides whether its store can be suspected."""

from quorumquake.harness.core.text import duration, instant
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.reports.story.clues import Clue, rolls_back
from quorumquake.reports.story.record import Record
from quorumquake.reports.story.requests import ended


def rightly_missed(record: Record, read: TracedRequest) -> list[Clue]:
    """Return the reasons why the store was right not to give the write to this read."""
    requests = record.requests
    writer = record.names.owner(requests.writer_start_ts)
    read_ts = read.for_update_ts or read.start_ts
    if requests.writer_start_ts in read.ignored_locks:
        return [Clue(f"The read asked to ignore the lock of {writer}.")]
    if 0 < read_ts < requests.writer_start_ts:
        return [Clue(f"The start_ts of {writer} is above the timestamp of the read.")]
    if read.type != "PessimisticLock" and 0 < read_ts < requests.writer_commit_ts:  # a lock must meet later commits too
        return [Clue(f"The commit_ts of {writer} is above the timestamp of the read.")]
    return []


def was_rolled_back(record: Record, read: TracedRequest) -> bool:
    """Whether a rollback may have removed the write before the read was answered. ``lock_clues`` describes it."""
    own = (request for request in record.requests.all if request.locks_of == record.requests.writer_start_ts)
    return any(rolls_back(request) and request.sent < ended(read) for request in own)


def write_before(record: Record, read: TracedRequest, prewrite: TracedRequest) -> TracedRequest | None:
    """Return a request whose answer showed the write before the read was sent. Prefer the commit, then the prewrite."""
    shown = (record.requests.commit, prewrite, *record.sightings(prewrite.start_ts, record.requests.key))
    return next((request for request in shown if request and ended(request) <= read.sent), None)


def read_after_write(record: Record, read: TracedRequest, prewrite: TracedRequest, write: TracedRequest) -> Clue:
    """Say who had the write before the read, and what that suggests. ``write`` is the result of ``write_before``."""
    store = record.names.store(read)
    own = record.held_before(read, prewrite)
    shown = own or write
    who = f"{store} itself" if own else record.names.store(write)
    writer = record.names.owner(prewrite.start_ts)
    is_write = shown.start_ts == prewrite.start_ts and shown.type in ("Prewrite", "Commit")
    did = "accepted" if is_write else f"shown the write of {writer} to"
    observed = f"{who} had {did} {record.title(shown)}, {duration(read.sent - ended(shown))} before the read was sent."
    observed += " The read returned neither that lock nor its value."
    if own:
        fact, inferred = _explain_held_write(record, read, prewrite, own)
        return Clue(f"{observed} {fact}".rstrip(), inferred, (own,))
    earlier = record.sightings(prewrite.start_ts, record.requests.key, read.store)
    if earlier and ended(earlier[0]) <= read.sent:  # a snapshot came between
        return Clue(observed, f"{store} seems to have lost the write with a Raft snapshot, or passed over it.")
    inferred = f"{store} seems to have lacked a write that the region had acknowledged."
    if "replica-read" in read.modes and read.store != write.store:
        inferred += " A follower must apply the log up to the leader's read index before it answers."
    return Clue(observed, inferred)


def _explain_held_write(
    record: Record, read: TracedRequest, prewrite: TracedRequest, own: TracedRequest
) -> tuple[str, str]:
    """Return a further fact, and the inference, for a write that the store of the read had shown in ``own``."""
    store, start_ts, commit = record.names.store(read), prewrite.start_ts, record.requests.commit
    what = "version" if commit and ended(commit) <= ended(own) else "lock"
    passed = f"{store} had the {what}, so its {read.type} seems to have passed over it."
    if record.held_after(ended(read), read, start_ts, record.requests.key):
        return f"{store} still had the write after the read.", passed
    if loss := record.power_loss(store, ended(own), ended(read)):
        fact = f"A power loss of {store} began at {instant(loss.start_ns)}."
        return fact, f"{store} seems to have lost the {what} when it lost power, or not to have applied it again yet."
    if store in record.lacking or any(commit.store == read.store for commit in commits_without_lock(record, prewrite)):
        return "", f"{store} had the {what}, and seems to have lost it."
    return "", f"{passed} It may also have lost the {what}."


def commits_without_lock(record: Record, prewrite: TracedRequest) -> list[TracedRequest]:
    """Return the commits of the writer for which a store found no lock."""
    commits = record.requests.of_type("Commit", prewrite.start_ts)
    return [
        commit for commit in commits if commit.answer and "LockNotFound" in commit.answer.error + commit.answer.detail
    ]
