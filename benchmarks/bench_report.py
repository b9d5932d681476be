"""The time and the size of the report on a long invalid run, and the time until Chromium shows its timeline.

    python benchmarks/bench_report.py [OPERATIONS [HISTORY ...]]        (default: 100000, and all histories)

The goals for 100,000 operations are 10 s, 10 MB and 2 s. The run has all evidence; see report_runs.py.
"write" is what the report adds to a run, on the wall clock. Four processes share it; "CPU" is their sum.
"open" is the best of three tries on the wall clock; "CPU" is what the page's process had used by then.
"""

import base64
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import zlib
from pathlib import Path

from playwright.sync_api import Browser, sync_playwright
from report_runs import HISTORIES, write_run

from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.stored import check_of
from quorumquake.reports.run.html import write_report


def time_writing(folder: RunFolder) -> None:
    """Write the report. Print its seconds on the wall clock, and the CPU seconds of all its processes."""
    history = history_of(check_of(read_spec(folder)), folder)
    started, used = time.monotonic(), sum(os.times()[:4])
    write_report(folder, history)
    print(f"{time.monotonic() - started:.1f} {sum(os.times()[:4]) - used:.1f}")


def time_opening(browser: Browser, file: Path) -> tuple[float, float]:
    """Return the seconds until the timeline is drawn, and the CPU seconds of the page's process."""
    with browser.new_context() as context:
        context.set_default_timeout(300_000)  # ms; a busy machine gives a bad figure instead of an error
        page = context.new_page()
        session = context.new_cdp_session(page)
        session.send("Performance.enable")
        page.goto(file.as_uri())
        page.wait_for_selector("#interactive-timeline[aria-busy=false]")
        waited = page.evaluate("new Promise(done => requestAnimationFrame(() => done(performance.now())))") / 1000
        metrics = {each["name"]: each["value"] for each in session.send("Performance.getMetrics")["metrics"]}
        return waited, metrics["ProcessTime"]


def main(operations: int, names: list[str]) -> None:
    chromium = shutil.which("chromium")
    if not chromium:
        print("skipped: Chromium is not installed")
        return
    print(
        f"{'history':<11}{'its MB':>8}{'write s':>9}{'CPU s':>7}"
        f"{'report MB':>11}{'kept':>9}{'open s':>8}{'CPU s':>7}  notes"
    )
    with tempfile.TemporaryDirectory() as base, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu"])
        for name in names:
            folder = RunFolder.create(Path(base), name, "seed1")
            write_run(folder, name, operations)
            wall, cpu = subprocess.check_output([sys.executable, __file__, "--write", folder.path], text=True).split()
            source, file = folder.history, folder.report
            page = file.read_text(encoding="utf-8")
            index = json.loads(zlib.decompress(base64.b64decode(re.findall(r'timeline-data">([^\n<]*)', page)[0])))
            if not index["opening"] or max(index["marks"]) < 2:
                sys.exit(f"the timeline of {name} lacks the anomaly or the marks of Raft faults")
            waited, used = min(time_opening(browser, file) for _ in range(3))
            sizes = f"{source.stat().st_size / 1e6:>8.0f}{wall:>9}{cpu:>7}{file.stat().st_size / 1e6:>11.1f}"
            print(
                f"{name:<11}{sizes}{len(index['f']):>9,}{waited:>8.2f}{used:>7.2f}  {' '.join(index['notes'])}",
                flush=True,
            )


if __name__ == "__main__":
    if sys.argv[1:2] == ["--write"]:
        time_writing(RunFolder(Path(sys.argv[2])))
    else:
        main(int(sys.argv[1]) if sys.argv[1:] else 100_000, sys.argv[2:] or list(HISTORIES))
