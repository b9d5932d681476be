"""A driver with a store in memory, for the tests of `test-driver`. They plant a fault by replacing a piece of it.

Any PD but `memory` never answers.
"""

import itertools
import os
import sys
import threading

from msgspec import msgpack

CAN = "optimistic two-phase insert scan scan-reverse snapshot lock pessimistic fair async one-phase pipelined follower"
RAW = "raw-get raw-put raw-batch-get raw-scan raw-batch-put raw-delete raw-batch-delete raw-cas"
clock = itertools.count(462 * 10**15)
commits, txns, holders, raw, settings = [], {}, {}, {}, {}
writing = threading.Lock()


def send(request, reply):
    if "id" in request:
        body = msgpack.encode([{"id": request["id"], **reply}])
        with writing:
            sys.stdout.buffer.write(len(body).to_bytes(4, "big") + body)
            sys.stdout.buffer.flush()


def state(ts=2**64):
    return {key: value for at, writes in commits if at <= ts for key, value in writes.items()}


def read(request, seen):
    if "scan" not in request["op"]:
        return {"values": [seen.get(key) for key in request.get("keys", [])]}
    keys = [key for key in seen if seen[key] and request["start"] <= key < request["end"]]
    keys = sorted(keys, reverse="reverse" in request["op"])[: request["limit"]]
    return {"keys": keys, "values": [seen[key] for key in keys]}


def commit(txn):
    later = {key for at, writes in commits if at > txn["ts"] for key in writes}
    if not txn.get("pessimistic") and later & {*txn["writes"], *txn["locks"]}:
        return {"error": "write-conflict"}
    if txn.get("exists"):
        return {"error": "key-exists"}
    commits.append((next(clock), txn["writes"]))
    return {"commit_ts": commits[-1][0]}


def in_transaction(request, txn):
    for write in request.get("writes", []):
        txn["exists"] = write["op"] == "insert" and state().get(write["key"])
        txn["writes"][write["key"]] = write.get("value")
    if request["op"] == "rollback":
        return {}
    if request["op"] == "commit":
        return commit(txn)
    if request["op"] != "lock":
        return read(request, state(txn["ts"]) | txn["writes"])
    txn["locks"] += request["keys"]
    if txn.get("pessimistic") and holders.setdefault(request["keys"][0], txn) is not txn:
        return {"error": "lock-timeout"}
    return read(request, state() | txn["writes"])


def raw_call(request):
    if request["op"].endswith(("get", "scan")):
        return read(request, raw)
    if request["op"] == "raw-cas" and raw.get(request["keys"][0]) != request.get("expected"):
        return read(request, raw)
    raw.update(itertools.zip_longest(request["keys"], request.get("values", [])))
    return {"swapped": True}


def answer(request):
    op = request["op"]
    if op == "begin":
        txns[request["txn"]] = {**request, "ts": next(clock), "writes": {}, "locks": []}
    if txn := txns.get(request.get("txn")):
        return {"start_ts": txn["ts"], **in_transaction(request, txn)}
    if op in RAW.split():
        return raw_call(request)
    if "ts" in request:
        return read(request, state(request["ts"]))
    return {"timestamp": {"ts": next(clock)}, "close": {}}.get(op, {"error": "refused"})


def serve(request):
    if request["op"] == "hello":
        settings.update(request)
        send(request, {"version": 1, "library": "memory", "can": [*CAN.split(), "stale", *RAW.split()]})
    elif settings["pd"] == ["memory"] or request["op"] == "rollback":
        send(request, answer(request))
    else:
        threading.Timer(request["timeout_ms"] / 4000, send, (request, {"error": "unavailable"})).start()


if __name__ == "__main__":
    while length := sys.stdin.buffer.read(4):
        for each in msgpack.decode(sys.stdin.buffer.read(int.from_bytes(length, "big"))):
            serve(each)
    os._exit(0)
