"""Generates the folder of an invalid run with all evidence: a lost update, faults, a trace of requests, and records."""

import itertools
import random
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec

from quorumquake.checkers.kinds import BANK, LIST_APPEND
from quorumquake.harness.check.files import judge_file
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.mvcc_records import Capture, KeyRecords, Region, ReplicaRecords, WriteRecord
from quorumquake.harness.history.recorder import Recorder
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.traced_request import StoreAnswer, TracedRequest
from quorumquake.harness.run.plan import make_spec

sys.path.append(str(Path(__file__).parents[1]))
from tests.support.request_traces import write_trace

CLIENTS, STORES, REGIONS = 20, 5, 8
FAULTED = 0.02  # the share of the requests that are delayed
RAFT_FAULT_NS = 5 * SECOND  # each fault of Raft messages lasts until the next one
Call = tuple[str, object, object, dict]  # f, the value before and after, ext


def bank(draw: random.Random, accounts: int, lost: int) -> Iterator[Call]:
    """30 % of the operations read all accounts. The writes of the operation numbered ``lost`` vanish."""
    records = [[account, 100, 0, 0, -1] for account in range(accounts)]
    for number in range(1, sys.maxsize):
        if draw.random() < 0.3 and number != lost:
            plan = {"id": number, "via": "scan"}
            yield "read", plan, {**plan, "read": list(records)}, {}
            continue
        pair, amount = draw.sample(range(accounts), 2), draw.randint(1, 5)
        while records[pair[0]][1] < amount:
            pair = draw.sample(range(accounts), 2)
        plan = {"id": number, "from": pair[0], "to": pair[1], "amount": amount, "mode": "optimistic"}
        read = [records[account] for account in pair]
        for (account, balance, version, writer, _), change in zip(read, (-amount, amount), strict=True):
            records[account] = [account, balance + change, version + 1, number, writer]
        yield "transfer", plan, {**plan, "read": read, "write": [records[account] for account in pair]}, {}
        if number == lost:
            records[pair[0]], records[pair[1]] = read


def lists(draw: random.Random, length: int, lost: int) -> Iterator[Call]:
    """1 to 5 micro-operations on 8 keys, half of them reads; a full list makes way for a new key."""
    active: dict[int, list[int]] = {key: [] for key in range(8)}
    writers: dict[int, str] = {}
    for number in range(sys.maxsize):
        steps, writer = [], f"{number % CLIENTS}.{number // CLIENTS}"
        keys = draw.choices(list(active), k=draw.randint(1, 5))
        ext = {"reads": [[key, writers.get(key)] for key in keys], "writer": writer, "written": []}
        for key in keys:
            if draw.random() < 0.5:
                steps.append(["r", key, list(active[key])])
                continue
            active[key].append(len(active[key]) + 1)
            steps.append(["append", key, active[key][-1]])
            ext["written"].append(key)
            writers[key] = writer
        if number == lost:
            newest = max(active)  # many reads of it follow, and none has this element
            steps += [["append", newest, 0], ["r", newest, [*active[newest], 0]]]
        for key in [key for key in active if len(active[key]) >= length]:
            active[max(active) + 1] = []
            del active[key]
        yield "txn", [[f, key, None if f == "r" else value] for f, key, value in steps], steps, ext


HISTORIES: dict[str, Callable[[random.Random, int], Iterator[Call]]] = {
    "bank-16": lambda draw, lost: bank(draw, 16, lost),
    "bank-100": lambda draw, lost: bank(draw, 100, lost),
    "lists-32": lambda draw, lost: lists(draw, 32, lost),
    "lists-500": lambda draw, lost: lists(draw, 500, lost),
}


def write_run(folder: RunFolder, name: str, operations: int) -> None:
    """Write and check a run. Exit with an error unless the check detects its lost update."""
    workload, kind = ("bank", BANK) if name.startswith("bank") else ("append", LIST_APPEND)
    requests: list[TracedRequest] = []
    with Recorder(folder.history, folder.columns, kind.encoder()) as recorder:
        for op in _entries(name, operations, requests):
            recorder.record(op)
    write_trace(folder, requests)
    results, history = judge_file(folder.history)
    if results.valid is not False:
        sys.exit(f"{name} must be invalid, but the check says valid={results.valid}")
    folder.write_json(folder.results, msgspec.structs.replace(results, workload=workload))
    folder.write_json(folder.spec, make_spec(workload, concurrency=CLIENTS))
    ops = results.anomalies()[0].ops
    keys = sorted({key for op in ops for key in _keys_of(history.op(op))[1]})
    records = [_records(key, ops, history.op(ops[0]).time, requests) for key in keys]
    folder.write_json(folder.records, [Capture("after-check", int(history.time[-1]), 0, records)])


def _entries(name: str, operations: int, requests: list[TracedRequest]) -> Iterator[Op]:
    """Yield the entries of a history, and add their requests to the list."""
    draw = random.Random(1)
    calls = HISTORIES[name](draw, operations // 2)
    steps = ((draw.randrange(2) << 18) + draw.randint(1, 8) for _ in itertools.count())
    timestamps = itertools.accumulate(steps, initial=1_767_225_600_000 << 18)
    now = fault = 0
    yield from _raft_fault("start", fault, now)
    for _ in range(operations // CLIENTS):  # in each round, all clients overlap
        batch = [(client, next(calls)) for client in draw.sample(range(CLIENTS), CLIENTS)]
        for client, (f, before, _, _) in batch:
            now += draw.randrange(1, MILLISECOND)
            yield Op(0, now, client, "invoke", f, before)
        began = now
        for client, (f, _, after, noted) in batch:
            now += draw.randrange(1, MILLISECOND)
            start, commit = next(timestamps), next(timestamps)
            sources = [[f"kv{draw.randint(1, STORES)}", "leader"] for _ in range(2)]
            ext = {**noted, "start_ts": start, "commit_ts": commit, "read_sources": sources}
            if isinstance(after, dict):
                after.update({"ts": start, "commit_ts": commit} if f == "transfer" else {"ts": start})
            completion = Op(0, now, client, "ok", f, after, ext=ext)
            sent = list(_requests(completion, began, start, commit, draw))
            if notes := [
                [what, each.type.lower(), each.keys[0].decode(), ms] for each in sent for what, ms in each.faults
            ]:
                ext["request_faults"] = notes
            requests += sent
            yield completion
        if now // RAFT_FAULT_NS > fault:
            yield from _raft_fault("stop", fault, now)
            fault += 1
            yield from _raft_fault("start", fault, now)
    yield from _raft_fault("stop", fault, now)


def _raft_fault(step: str, number: int, now: int) -> Iterator[Op]:
    region, leader = _place_of(number)
    measured = {"region": region, "links": [f"{leader}>*"]} if step == "start" else {"held": {"append": 7}}
    for more in ({}, {"targets": [leader], "evidence": {"verified": True, "measured": measured}}):
        yield Op(0, now, "nemesis", "info", f"{step}-raft-messages", {"id": number, **more})


def _place_of(key: int) -> tuple[int, str]:
    """Return the region of a key, and its leader."""
    region = key % REGIONS + 1
    return region, f"kv{region % STORES + 1}"


def _keys_of(op: Op) -> tuple[list[int], list[int]]:
    """Return the keys that an operation reads and writes. A scan has one key in each region."""
    if op.f == "txn":
        return [key for _, key, _ in op.value], [key for f, key, _ in op.value if f == "append"]
    pair = [op.value["from"], op.value["to"]] if op.f == "transfer" else []
    return pair or list(range(REGIONS)), pair


def _requests(completion: Op, began: int, start: int, commit: int, draw: random.Random) -> Iterator[TracedRequest]:
    read, written = _keys_of(completion)
    steps = [*itertools.product(["Get"], read), *itertools.product(["Prewrite", "Commit"], written)]
    each_ns = (completion.time - began) // len(steps)
    for number, (kind, key) in enumerate(steps):
        region, leader = _place_of(key)
        yield TracedRequest(
            kind,
            sent=began + number * each_ns,
            process=int(completion.process),
            began=began,
            start_ts=start,
            commit_ts=commit if kind == "Commit" else 0,
            keys=(b"%08d" % key,),
            store=leader,
            region=region,
            version=9,
            conf_ver=5,
            faults=(("delayed", draw.randint(1, 999)),) if draw.random() < FAULTED else (),
            answer=StoreAnswer(began + (number + 1) * each_ns),
        )


def _records(key: int, ops: list[int], time: int, requests: list[TracedRequest]) -> KeyRecords:
    """Return the writes of a key within a second of ``time``, on three replicas."""
    stored = b"%08d" % key
    commits = [each for each in requests if each.commit_ts and stored in each.keys and abs(each.sent - time) < SECOND]
    writes = [WriteRecord("Put", each.start_ts, each.commit_ts) for each in reversed(commits)]
    region = Region(_place_of(key)[0], 9, 5)
    replicas = [ReplicaRecords(store, f"kv{store}", writes=writes, region=region) for store in (1, 2, 3)]
    return KeyRecords(stored, str(key), region=region, replicas=replicas, ops=ops)
