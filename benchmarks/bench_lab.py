"""Measures how quick a lab is, and what watching it costs. It needs Chromium, which has the page open meanwhile.

    python benchmarks/bench_lab.py docker     # or sim, or docker:NAME
    python benchmarks/bench_lab.py --long     # a simulated lab after ten minutes and after four hours

The budgets: a fault is in force within 1 s, the page is at most 2 s late, and watching takes under 5 % of a core. The
page polls twice a second, so it is up to 0.5 s later than the view. The CPU is that of all processes of the harness;
bench_watch.py has that of the servers.
"""

import argparse
import contextlib
import itertools
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import psutil
from playwright.sync_api import Page, sync_playwright

import quorumquake as qq

FAULTS = {"a kill": {"kind": "kill", "on": "kv1"}, "a cut": {"kind": "partition", "on": "kv1", "to": "kv2"}}
FAULT_EVERY_S = 180
UNWATCHED = """
import dataclasses, sys, quorumquake as qq
from quorumquake.harness.lab.order_queue import ORDER_QUEUE, OrderQueue
from quorumquake.harness.lab.plan import lab_spec
ORDER_QUEUE.set(OrderQueue())
spec = lab_spec(None, {"cluster": sys.argv[1], "seed": 1, "out": "unwatched"}, {})
qq.run(qq.plan_run(dataclasses.replace(spec, live=False)))
"""


@contextlib.contextmanager
def watched_lab(**options: object) -> Iterator[tuple[qq.Lab, psutil.Process, Page, psutil.Process]]:
    """Give a lab with its process, and its open page with the process of the browser's driver."""
    if not (chromium := shutil.which("chromium")):
        sys.exit("this benchmark needs chromium")
    with qq.lab(seed=1, **options) as lab:
        (harness,) = psutil.Process().children()
        with sync_playwright() as playwright, playwright.chromium.launch(executable_path=chromium) as browser:
            (driver,) = set(psutil.Process().children()) - {harness}
            page = browser.new_page(viewport={"width": 1600, "height": 1000})
            page.goto(lab.url)
            yield lab, harness, page, driver
    if lab.finished.code not in (qq.ExitCode.VALID, qq.ExitCode.UNKNOWN):  # a short lab does too little
        sys.exit(f"the lab ended with {lab.finished.code.name}: {lab.finished.failure}")


def total(processes: Sequence[psutil.Process], measure: Callable[[psutil.Process], float]) -> float:
    found = 0.0
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            found += measure(process)
    return found


def family(process: psutil.Process) -> list[psutil.Process]:
    return [process, *process.children(recursive=True)]


def cores(seconds: float, *groups: Sequence[psutil.Process]) -> list[float]:
    """Return the cores that each group of processes uses during this time."""

    def used() -> list[float]:
        return [total(group, lambda process: sum(process.cpu_times()[:4])) for group in groups]

    before = used()
    time.sleep(seconds)
    return [(after - first) / seconds for first, after in zip(before, used(), strict=True)]


def wait(condition: Callable[[], object]) -> None:
    while not condition():
        time.sleep(0.02)


def lateness_s(lab: qq.Lab) -> float:
    """Return how long ago the last second ended of which the view has the clients' figures."""
    run = lab.view()
    return time.time() - run.written_at + run.now - (run.load.first + len(run.load.ok))


def spread(seconds: Sequence[float]) -> str:
    return f"{statistics.median(seconds) * 1000:,.0f} ms, at most {max(seconds) * 1000:,.0f} ms"


def time_fault(lab: qq.Lab, fault: dict[str, str], seconds: float) -> tuple[float, float, list[float]]:
    """Return the seconds until a fault is in force and until the view shows that, and the lateness during it."""
    began = time.monotonic()
    with lab.fault(**fault) as number:
        in_force = time.monotonic() - began
        wait(lambda: any((each.id, each.state) == (number, "in force") for each in lab.view().faults))
        shown = time.monotonic() - began
        late = []
        while not late or time.monotonic() < began + seconds:
            late.append(lateness_s(lab))
            time.sleep(0.1)
    time.sleep(2 * seconds)  # the store comes back
    return in_force, shown, late


def cores_unwatched(cluster: str, seconds: float) -> float:
    with subprocess.Popen([sys.executable, "-c", UNWATCHED, cluster]) as process:
        try:
            wait(lambda: Path("unwatched/latest").exists() or process.poll() is not None)
            time.sleep(seconds / 3)
            if process.poll() is not None or Path("unwatched/latest/live.json").exists():
                sys.exit("the lab without snapshots has ended, or has snapshots")
            return cores(seconds, family(psutil.Process(process.pid)))[0]
        finally:
            process.terminate()


def measure_orders(cluster: str, seconds: float, tries: int) -> None:
    with watched_lab(cluster=cluster) as (lab, harness, _, driver):
        time.sleep(seconds / 3)
        watched, browser = cores(seconds, family(harness), driver.children(recursive=True))
        for name, fault in FAULTS.items():
            in_force, shown, late = zip(*(time_fault(lab, fault, seconds / 12) for _ in range(tries)), strict=True)
            print(f"{name} is in force after {spread(in_force)}; the view shows it after {spread(shown)}")
            print(f"  meanwhile the clients' figures are late by {spread(list(itertools.chain(*late)))}", flush=True)
    unwatched = cores_unwatched(cluster, seconds)
    print(f"the harness uses {watched:.1%} of a core with an open page, and {unwatched:.1%} without snapshots")
    print(f"watching costs {watched - unwatched:.1%} of a core; Chromium itself uses {browser:.1%}")


def measure_page(lab: qq.Lab, harness: psutil.Process, page: Page, polls: int) -> str:
    """Return the memory of both, the time of a poll, and how long the page works for each answer."""
    devtools = page.context.new_cdp_session(page)
    devtools.send("Performance.enable", {"timeDomain": "threadTicks"})

    def metrics() -> dict[str, float]:
        return {each["name"]: each["value"] for each in devtools.send("Performance.getMetrics")["metrics"]}

    def next_poll() -> tuple[float, int]:
        request = page.wait_for_event("requestfinished", lambda request: request.url.endswith("api/view"))
        return request.timing["responseEnd"] / 1000, request.sizes()["responseBodySize"]

    at_s, memory = lab.view().now, total(family(harness), lambda process: process.memory_info().rss)
    devtools.send("HeapProfiler.collectGarbage")
    before = metrics()
    next_poll()
    began = metrics()["TaskDuration"]
    times, sizes = zip(*(next_poll() for _ in range(polls)), strict=True)
    redraw_s = (metrics()["TaskDuration"] - began) / polls
    return (
        f"after {at_s / 60:.0f} min: the harness has {memory / 1e6:,.0f} MB; the page has"
        f" {before['JSHeapUsedSize'] / 1e6:.1f} MB of objects and {before['Nodes']:,.0f} nodes\n"
        f"  a poll has {max(sizes) / 1000:.0f} KB and takes {spread(times)}; a redraw takes {redraw_s * 1000:.0f} ms"
    )


def measure_long(minutes: Sequence[float], speed: float, polls: int) -> None:
    faults = itertools.cycle(FAULTS.values())
    with watched_lab(speed=speed, time_limit=f"{max(minutes) + speed * 10:.0f}m") as (lab, harness, page, _):
        due_s = 60.0
        for point in sorted(minutes):
            while (now := lab.view().now) < point * 60:
                if now >= due_s:
                    lab.inject(**next(faults), for_="30s")
                    due_s = lab.view().now + FAULT_EVERY_S
                page.wait_for_timeout(100)  # unlike a sleep, this takes the browser's events
            print(measure_page(lab, harness, page, polls), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cluster", nargs="?", default="sim")
    parser.add_argument("--seconds", type=float, default=60, help="of each measurement of the CPU")
    parser.add_argument("--tries", type=int, default=5, help="of each fault; with --long, of a poll")
    parser.add_argument("--long", action="store_true", help="measure a long simulated lab instead")
    parser.add_argument("--minutes", type=float, nargs="+", default=[10, 240], help="when to measure the long lab")
    parser.add_argument("--speed", type=float, default=30, help="of the long lab")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        if given.long:
            measure_long(given.minutes, given.speed, given.tries)
        else:
            measure_orders(given.cluster, given.seconds, given.tries)


if __name__ == "__main__":
    main()
