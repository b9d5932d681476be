"""The plan of a run on an SQL database records what the database answered."""

import pytest

from quorumquake.harness.other_systems import sql
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.workloads.bank import Bank

SERVER = "PostgreSQL 15.4"


@pytest.mark.parametrize(
    ("options", "locks", "added_locks", "compensates"),
    [
        ({}, "pessimistic", True, True),
        ({"locks": "pessimistic"}, "pessimistic", False, True),
        ({"locks": "optimistic"}, "optimistic", False, False),
        ({"isolation": "serializable"}, None, False, False),
        ({"isolation": "serializable", "locks": "pessimistic"}, "pessimistic", False, False),
    ],
)
def test_a_weak_level_gets_locks_unless_the_user_chose(monkeypatch, options, locks, added_locks, compensates):
    monkeypatch.setattr(sql, "identify", lambda _: (SERVER, "read-committed"))
    plan = plan_run(make_spec("bank", cluster="postgresql://root@db.invalid/test", **options))
    assert (plan.spec.server, plan.spec.isolation) == (SERVER, options.get("isolation", "read-committed"))
    assert (plan.spec.locks, plan.spec.added_locks) == (locks, added_locks)
    assert plan.cluster.session.compensates is compensates
    replay = plan_run(plan.spec)
    assert (replay.spec, replay.cluster.session) == (plan.spec, plan.cluster.session)


class Own(Bank):
    """A user's workload."""


class Locking(Bank):
    """A user's workload that asks for locks."""

    usual_locks = "pessimistic"


@pytest.mark.parametrize(
    ("workload", "options", "locks"),
    [("Own", {}, None), ("Own", {"locks": "pessimistic"}, "pessimistic"), ("Locking", {}, "pessimistic")],
)
def test_a_users_workload_gets_only_the_locks_that_it_asks_for(monkeypatch, workload, options, locks):
    monkeypatch.setattr(sql, "identify", lambda _: (SERVER, "read-committed"))
    plan = plan_run(make_spec(f"{__name__}:{workload}", cluster="postgresql://root@db.invalid/test", **options))
    assert (plan.spec.locks, plan.cluster.session.compensates) == (locks, bool(locks))
