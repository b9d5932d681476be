"""CPU seconds and peak memory of the check of TiKV's rules. The goal is 10 s and 1 GB for a million messages.

    python benchmarks/bench_rules.py [MESSAGES]

The record is that of async commits on 64 keys in 8 regions, with a trace of their requests. Every fifth message brings
a new entry. That is harder than a deep run, whose messages are mostly heartbeats and safe timestamps.
"""

import multiprocessing
import resource
import sys
import tempfile
import time
from pathlib import Path

from quorumquake.checkers.rules.checker import check_rules
from quorumquake.harness.core.stored_keys import encode_key
from quorumquake.harness.history.message_record import MessageRecord
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.store_message import Lock, Write

sys.path.append(str(Path(__file__).parent.parent))
from tests.support.message_files import write_record
from tests.support.request_traces import write_trace
from tests.support.wire import Raft, Wire

KEYS = [b"qq/0123456789abcdef/bank/%08d" % number for number in range(64)]


def write(folder: RunFolder, messages: int) -> None:
    wire = Wire()
    regions = [Raft(wire, region) for region in range(1, 9)]
    ts = 460_000_000_000_000_000
    while len(wire.batches[0].messages) < messages:
        for number, key in enumerate(KEYS):
            ts += 2
            raft, stored = regions[number % len(regions)], encode_key(key)
            wire.answer(wire.ask("Get", ts, (key,)))
            for kind, locks, writes in (
                ("Prewrite", (Lock(stored, "P", ts, stored, is_async=True),), ()),
                ("Commit", (Lock(stored),), (Write(stored, ts + 1, "P", ts),)),
            ):
                request = wire.ask(kind, ts, (key,))
                raft.propose(locks=locks, writes=writes)
                raft.acknowledge()
                wire.answer(request)
        for raft in regions:
            raft.beat()
            raft.announce(ts + 1)
            for read in range(5):
                raft.read_index(raft.index, b"%x%d" % (ts, read))
    write_record(folder, wire.batches)
    write_trace(folder, wire.requests)


def main(messages: str = "1000000") -> None:
    with tempfile.TemporaryDirectory() as path:
        folder = RunFolder(Path(path))
        writer = multiprocessing.Process(target=write, args=(folder, int(messages)))  # its memory does not count
        writer.start()
        writer.join()
        started = time.process_time()
        results = check_rules(MessageRecord(folder).batches(), RequestTrace(folder))
        took = time.process_time() - started
    if results.broken or results.messages < int(messages):
        sys.exit(f"the record must be whole and sound: {results}")
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1000
    cases = sum(count.checked for count in results.counts.values())
    undecided = sum(count.undecided for count in results.counts.values())
    print(
        f"{results.messages:,} messages, {cases:,} cases, {undecided:,} undecided: {took:.1f} s of CPU, {peak:.0f} MB"
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
