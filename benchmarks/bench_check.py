"""CPU seconds and memory of `check` on a valid bank history, with all its checkers, from columns in a fresh process.

    python benchmarks/bench_check.py [TRANSACTIONS ...]        (default: 100000 1000000)

Goal: 1,000,000 transactions (2,000,000 entries) in at most 8 s of CPU and 1.5 GB, and at most twelve times the CPU of
100,000. The history is made by a serial bank with 20 clients whose operations overlap: 70 % transfers between 8
accounts, 30 % reads of all, 1 % of unknown outcome.
"""

import random
import resource
import subprocess
import sys
import tempfile
from pathlib import Path

from verdicts import confirm

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.recorder import Recorder
from quorumquake.harness.history.run_folder import COLUMNS, HISTORY

ACCOUNTS = 8
CLIENTS = 20
INFO_PER_MILLE = 10
LARGEST_AMOUNT = 5


def main(sizes: list[int]) -> None:
    print(f"{'transactions':>12} {'CPU s':>8} {'peak MB':>8}")
    for size in sizes:
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            generate(folder, size)
            done = subprocess.run(
                [sys.executable, __file__, "--measure", name], check=True, stdout=subprocess.PIPE, text=True
            )
            total, peak = done.stdout.split()
            print(f"{size:>12} {total:>8} {peak:>8}", flush=True)


def generate(folder: Path, size: int, balance: int = 0) -> list[list[int]]:
    """A valid history: every operation takes effect at one moment between its two entries. Return the last records."""
    rng = random.Random(size)
    balance = balance or size * LARGEST_AMOUNT  # none can be overdrawn
    state = [[account, balance, 0, 0, -1] for account in range(ACCOUNTS)]
    running: dict[int, tuple[str, dict, bool]] = {}
    threads = list(range(CLIENTS))
    fresh, made, ts = CLIENTS, 0, 0
    with Recorder(folder / HISTORY, folder / COLUMNS, BANK_ENCODER) as recorder:
        while made < size or running:
            thread = rng.randrange(CLIENTS)
            process = threads[thread]
            now = recorder.ops * 50_000
            if process not in running:
                if made < size:
                    made += 1
                    f, value = _draw(rng, made)
                    recorder.record(Op(0, now, process, "invoke", f, value))
                    running[process] = (f, value, False)
                continue
            f, value, done = running[process]
            ts += 2
            if not done:
                running[process] = (f, _take_effect(state, f, value, ts), True)
                continue
            del running[process]
            ext = {"for_update_ts": value["ts"]} if value.get("mode") == "pessimistic" else None
            if rng.randrange(1000) < INFO_PER_MILLE and f == "transfer":
                recorder.record(Op(0, now, process, "info", f, value | {"commit_ts": None}, "undetermined", ext=ext))
                threads[thread] = fresh
                fresh += 1
            else:
                recorder.record(Op(0, now, process, "ok", f, value, ext=ext))
    return state


def _draw(rng: random.Random, number: int) -> tuple[str, dict]:
    if rng.random() < 0.7:
        source, target = rng.sample(range(ACCOUNTS), 2)
        mode = rng.choice(["optimistic", "pessimistic"])
        amount = rng.randint(1, LARGEST_AMOUNT)
        return "transfer", {"id": number, "from": source, "to": target, "amount": amount, "mode": mode}
    return "read", {"id": number, "via": rng.choice(["batch_get", "scan", "snapshot"])}


def _take_effect(state: list[list[int]], f: str, value: dict, ts: int) -> dict:
    if f == "read":
        return value | {"ts": ts, "read": [list(record) for record in state]}
    reads = [list(state[account]) for account in (value["from"], value["to"])]
    for account, delta in ((value["from"], -value["amount"]), (value["to"], value["amount"])):
        _, balance, version, writer, _ = state[account]
        state[account] = [account, balance + delta, version + 1, value["id"], writer]
    writes = [list(state[account]) for account in (value["from"], value["to"])]
    return value | {"ts": ts - 1, "read": reads, "write": writes, "commit_ts": ts}


def measure(folder: Path) -> None:
    """Print the CPU seconds of the whole process and its peak in MB."""
    confirm(folder / HISTORY)
    usage = resource.getrusage(resource.RUSAGE_SELF)
    print(f"{usage.ru_utime + usage.ru_stime:.2f} {usage.ru_maxrss // 1024}")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--measure"]:
        measure(Path(sys.argv[2]))
    else:
        main([int(argument) for argument in sys.argv[1:]] or [100_000, 1_000_000])
