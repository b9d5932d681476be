"""A driver without a library. The first key of a read says how it misbehaves; its argument changes its ``hello``."""

import json
import os
import sys

from msgspec import msgpack


def framed(data):
    return len(data).to_bytes(4) + data


WRONG_BYTES = {
    b"text": b"connecting to PD\n",
    b"huge": b"\xff\xff\xff\xff",
    b"junk": framed(b"\xc1"),
    b"map": framed(msgpack.encode({"id": 1})),
    b"utf-8": framed(b"\x91\x81\xa7message\xa1\xff"),
    b"silent": b"",
    b"half": framed(b"x" * 100)[:9],
}
CHANGED_FIELDS = {
    b"id": {"id": 999},
    b"word": {"error": "oops"},
    b"count": {"values": []},
    b"str": {"values": ["text"]},
    b"start": {"start_ts": 0},
    b"negative": {"start_ts": -1},
    b"conflict": {"error": "write-conflict"},
}


def answer(request):
    """Return the bytes to write. A read returns its keys as their values."""
    keys = request.get("keys", [b""])
    reply = {"id": request["id"], "start_ts": 7, "values": keys, "unknown": [1]} | CHANGED_FIELDS.get(keys[0], {})
    if request["op"] == "hello":
        reply |= {"version": 1, "library": "script", "can": ["optimistic", "two-phase"]} | json.loads(sys.argv[1])
    elif keys == [b"panic"]:
        sys.exit("panic: boom\n" + "a frame\n" * 50 + "the end")
    elif keys == [b"child"]:
        reply["values"] = [b"%d" % os.posix_spawnp("sleep", ["sleep", "600"], os.environ)]
    return WRONG_BYTES.get(keys[0], framed(msgpack.encode([reply])))


if __name__ == "__main__":
    os.write(2, b"started\n")
    while length := sys.stdin.buffer.read(4):
        requests = msgpack.decode(sys.stdin.buffer.read(int.from_bytes(length)))
        sys.stdout.buffer.write(b"".join(answer(request) for request in requests if "id" in request))
        sys.stdout.flush()
