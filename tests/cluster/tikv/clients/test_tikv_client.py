"""Classification of error messages. The texts come from tikv-client 0.0.4; test_tikv_standin causes them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.api.errors import (
    Aborted,
    KeyExists,
    LockTimeout,
    LostValue,
    RolledBack,
    UnavailableBeforeCommit,
    Undetermined,
    WriteConflict,
)
from quorumquake.cluster.tikv.clients.client_py.errors import (
    connection_is_lost,
    error_before_commit,
    error_of_commit,
    shorten,
)
from quorumquake.harness.core.op import find_lock

_REST = (
    "deadlock: None, commit_ts_expired: None, txn_not_found: None, commit_ts_too_large: None, assertion_failed: None"
)


def key_error(*, abort: str = "", conflict: str = "None", exists: str = "None") -> str:
    return (
        f'KeyError(KeyError {{ locked: None, retryable: "", abort: "{abort}", conflict: {conflict}, '
        f"already_exist: {exists}, {_REST} }})"
    )


CONFLICT = key_error(conflict="Some(WriteConflict { start_ts: 2, conflict_ts: 1, key: [97], primary: [] })")
EXISTS = key_error(exists="Some(AlreadyExist { key: [97] })")
LOST = key_error(abort="Error(Txn(Error(Mvcc(Error(PessimisticLockNotFound { start_ts: TimeStamp(1) })))))")


@pytest.mark.parametrize(
    ("text", "outcome"),
    [
        (f"Multiple key errors: [{CONFLICT}]", WriteConflict),
        (f"Multiple key errors: [{EXISTS}]", KeyExists),
        ("Failed to resolve lock", LockTimeout),
        # Not necessarily from a prewrite.
        (f"Multiple errors: [MultipleKeyErrors([{CONFLICT}])]", Undetermined),
        ("Multiple errors: [ResolveLockError([])], Failed to resolve lock", Undetermined),
        (f"Multiple key errors: [{LOST}]", Undetermined),
        ("gRPC error: transport error", Undetermined),
        ('gRPC api error: status: Unavailable, message: "conflict: Some(WriteConflict"', Undetermined),
        ("Whether the transaction is committed or not is undetermined", Undetermined),
        ("Region error: Error { not_leader: Some(NotLeader { region_id: 19, leader: None }) }", Undetermined),
        ("rust future panicked", Undetermined),
    ],
)
def test_errors_of_commit_are_definite_only_with_a_proof(text, outcome):
    assert type(error_of_commit(text)) is outcome


@pytest.mark.parametrize(
    ("text", "outcome"),
    [
        (f"PessimisticLock error: MultipleKeyErrors([{CONFLICT}])", WriteConflict),
        (f"PessimisticLock error: MultipleKeyErrors([{EXISTS}])", KeyExists),
        ("Duplicate key insertion", KeyExists),
        ("PessimisticLock error: ResolveLockError([LockInfo { primary_lock: [97] }])", LockTimeout),
        ("Failed to resolve lock", LockTimeout),
        (f"Multiple key errors: [{LOST}]", RolledBack),
        (key_error(abort="Error(Txn(Error(Mvcc(Error(DefaultNotFound { key: [97] })))))"), LostValue),
        ("rust future panicked", UnavailableBeforeCommit),
        ("gRPC error: transport error", UnavailableBeforeCommit),
    ],
)
def test_errors_before_commit_are_classified_by_their_message(text, outcome):
    assert type(error_before_commit(text)) is outcome


def test_a_lock_timeout_names_the_lock():
    lock = "LockInfo { primary_lock: [97], lock_version: 4611, key: [113, 47, 255], lock_ttl: 20003, txn_size: 1 }"
    error = error_before_commit(f"PessimisticLock error: ResolveLockError([{lock}])")
    assert find_lock(str(error)) == (4611, "q/\\xff")
    assert find_lock(str(error_before_commit("Failed to resolve lock"))) is None


@given(st.text())
def test_unknown_messages_are_definite_only_before_commit(text):
    assert isinstance(error_before_commit(text), Aborted)
    assert type(error_of_commit(text)) is Undetermined


@given(st.text(max_size=2000))
def test_messages_are_shortened_to_one_line(text):
    line = shorten(text)
    assert len(line) <= 200
    assert len(line.splitlines()) <= 1


def test_paths_of_the_build_machine_are_removed():
    text = "[/root/.cargo/git/checkouts/client-rust/b12f95e/src/pd/cluster.rs:189]: PD cluster failed to respond"
    assert shorten(text) == "PD cluster failed to respond"


@pytest.mark.parametrize(
    ("text", "is_lost"),
    [
        ("Leader of region 40 is not found", True),
        ("PessimisticLock error: Leader of region 40 is not found", True),
        ("TimestampRequest channel is closed", True),
        ("rust future panicked", True),
        # The client recovers from these.
        ("Region error: Error { not_leader: Some(NotLeader { region_id: 40, leader: None }) }", False),
        ("gRPC error: transport error", False),
    ],
)
def test_connections_that_cannot_recover_are_recognised(text, is_lost):
    assert connection_is_lost(text) is is_lost
