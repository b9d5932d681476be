"""The size of a report on a long history, and the time until Chromium shows its timeline.

    python benchmarks/bench_report.py [OPERATIONS [HISTORY ...]]        (default: 100000, and all histories)

The goals for 100,000 operations are 10 MB and 2 s. The operations have timestamps and stores, as those of real runs do.
"open" is the best of three tries on the wall clock; "CPU" is what the page's process had used by then.
"""

import base64
import json
import random
import re
import shutil
import sys
import tempfile
import time
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
from playwright.sync_api import Browser, sync_playwright

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.history.history import History
from quorumquake.reports.html import render_report

CLIENTS = 20
Call = tuple[str, object, object, dict]  # f, the value before and after, ext


def bank(draw: random.Random, accounts: int) -> Iterator[Call]:
    """30 % of the operations read all accounts."""
    records = [[account, 100, 0, 0, -1] for account in range(accounts)]
    for number in range(1, sys.maxsize):
        if draw.random() < 0.3:
            plan = {"id": number, "via": "scan"}
            yield "read", plan, {**plan, "read": list(records)}, {}
            continue
        pair, amount = draw.sample(range(accounts), 2), draw.randint(1, 5)
        plan = {"id": number, "from": pair[0], "to": pair[1], "amount": amount, "mode": "optimistic"}
        read = [records[account] for account in pair]
        for (account, balance, version, writer, _), change in zip(read, (-amount, amount), strict=True):
            records[account] = [account, balance + change, version + 1, number, writer]
        yield "transfer", plan, {**plan, "read": read, "write": [records[account] for account in pair]}, {}


def lists(draw: random.Random, length: int) -> Iterator[Call]:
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
        for key in [key for key in active if len(active[key]) >= length]:
            active[max(active) + 1] = []
            del active[key]
        yield "txn", [[f, key, None if f == "r" else value] for f, key, value in steps], steps, ext


HISTORIES: dict[str, Callable[[random.Random], Iterator[Call]]] = {
    "bank-16": lambda draw: bank(draw, 16),
    "bank-100": lambda draw: bank(draw, 100),
    "lists-32": lambda draw: lists(draw, 32),
    "lists-500": lambda draw: lists(draw, 500),
}


def write_history(path: Path, name: str, operations: int) -> None:
    draw = random.Random(1)
    calls, now, index = HISTORIES[name](draw), 0, 0
    with path.open("wb") as file:
        for _ in range(operations // CLIENTS):  # in each round, all clients overlap
            batch = [(client, next(calls)) for client in draw.sample(range(CLIENTS), CLIENTS)]
            for kind in ("invoke", "ok"):
                for client, (f, before, after, noted) in batch:
                    now += draw.randrange(1, 1_000_000)
                    start = ((1_767_225_600_000 + now // 1_000_000) << 18) + draw.randrange(8)
                    sources = [[f"kv{draw.randint(1, 5)}", "leader"] for _ in range(2)]
                    commit = start + (draw.randrange(4) << 18) + 1
                    ext = {**noted, "start_ts": start, "commit_ts": commit, "read_sources": sources}
                    value, ext = (before, None) if kind == "invoke" else (after, ext)
                    file.write(msgspec.json.encode(Op(index, now, client, kind, f, value, ext=ext)) + b"\n")
                    index += 1


def time_opening(browser: Browser, file: Path) -> tuple[float, float]:
    """Return the seconds until the timeline is drawn, and the CPU seconds of the page's process."""
    with browser.new_context() as context:
        page = context.new_page()
        session = context.new_cdp_session(page)
        session.send("Performance.enable")
        page.goto(file.as_uri())
        page.wait_for_selector("#explorer[aria-busy=false]")
        waited = page.evaluate("new Promise(done => requestAnimationFrame(() => done(performance.now())))") / 1000
        metrics = {each["name"]: each["value"] for each in session.send("Performance.getMetrics")["metrics"]}
        return waited, metrics["ProcessTime"]


def main(operations: int, names: list[str]) -> None:
    chromium = shutil.which("chromium")
    if not chromium:
        print("skipped: Chromium is not installed")
        return
    print(
        f"{'history':<11}{'its MB':>8}{'write CPU s':>13}{'report MB':>11}{'kept':>9}{'open s':>8}{'CPU s':>7}  notes"
    )
    with tempfile.TemporaryDirectory() as folder, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu"])
        source, file = Path(folder, "history.jsonl"), Path(folder, "report.html")
        for name in names:
            write_history(source, name, operations)
            history = History.load(source)
            started = time.process_time()
            page = render_report(Results(stage="judged", valid=True), history, {"concurrency": CLIENTS})
            cpu = time.process_time() - started
            file.write_text(page, encoding="utf-8")
            index = json.loads(zlib.decompress(base64.b64decode(re.findall(r'explorer-data">([^\n<]*)', page)[0])))
            waited, used = min(time_opening(browser, file) for _ in range(3))
            sizes = f"{source.stat().st_size / 1e6:>8.0f}{cpu:>13.1f}{file.stat().st_size / 1e6:>11.1f}"
            print(
                f"{name:<11}{sizes}{len(index['f']):>9,}{waited:>8.2f}{used:>7.2f}  {' '.join(index['notes'])}",
                flush=True,
            )


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 100_000, sys.argv[2:] or list(HISTORIES))
