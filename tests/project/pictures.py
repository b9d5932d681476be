"""Takes the screenshots of the manual. ``make pictures`` runs it.

Without an argument, it takes those of a simulated run. With the folder of an invalid run on a real TiKV, as in
``make pictures RUN=runs/latest``, it takes the picture of the README; adapt the caption there to that run.
"""

import io
import shutil
import sys
import tempfile
from pathlib import Path

from PIL import Image

import quorumquake as qq
from quorumquake.harness.cli.parser import invoke
from tests.reports.browser import launch, settle, visit

IMAGES = Path(__file__).resolve().parents[2] / "docs" / "images"
WIDE = {"width": 1200, "height": 1400}  # the timeline has its panel at the side
NARROW = {"width": 820, "height": 1400}  # text stays legible in a column of the manual
README = {"width": 900, "height": 1400}  # the width of a README on GitHub
MARGIN_PX = 12
COLOURS = 48  # a palette keeps the file small


def take_pictures(chromium: str, folder: Path) -> None:
    """Carry out a simulated run with a planted bug, and save three parts of its report in ``folder``."""
    with tempfile.TemporaryDirectory() as runs:
        finished = qq.run(qq.plan_run(qq.make_spec("bank", bug="minority-leader", seed=1, out=runs)))
        with launch(chromium) as browser, visit(browser, finished.folder.report, viewport=WIDE) as page:
            settle(page)
            timeline = page.get_by_role("region", name="Timeline", exact=True)
            box = timeline.bounding_box()
            top = {"x": 0, "y": 0, "width": WIDE["width"], "height": box["y"] + box["height"] + MARGIN_PX}
            page.screenshot(path=folder / "report.png", clip=top, full_page=True)
            timeline.screenshot(path=folder / "timeline.png")
            page.set_viewport_size(NARROW)
            page.get_by_role("region", name="The proof").screenshot(path=folder / "cycle.png")


def take_picture_of_finding(chromium: str, run: Path, folder: Path) -> None:
    """Check and report a copy of ``run`` with today's code, and save the report down to its requests in ``folder``."""
    with tempfile.TemporaryDirectory() as runs:
        copy = qq.RunFolder(Path(runs, run.resolve().name))
        shutil.copytree(run, copy.path, ignore=shutil.ignore_patterns("data", "report.html"))
        if invoke(["check", str(copy.path)]) != qq.ExitCode.ANOMALY:
            sys.exit(f"{run} has no anomaly: give the folder of an invalid run")
        invoke(["report", str(copy.path)])
        with launch(chromium) as browser, visit(browser, copy.report, viewport=README) as page:
            settle(page)
            requests = page.locator("table.requests").first
            if not requests.is_visible():
                sys.exit(f"the report of {run} has no requests: give a run on a real TiKV")
            box = requests.bounding_box()
            top = {"x": 0, "y": 0, "width": README["width"], "height": box["y"] + box["height"] + MARGIN_PX}
            picture = Image.open(io.BytesIO(page.screenshot(clip=top, full_page=True)))
    picture.convert("RGB").quantize(COLOURS, Image.Quantize.FASTOCTREE).save(folder / "finding.png", optimize=True)


if __name__ == "__main__":
    program = shutil.which("chromium")
    if program is None:
        sys.exit("the screenshots need chromium on PATH (Debian: apt install chromium)")
    if len(sys.argv) == 1:
        take_pictures(program, IMAGES)
    elif qq.RunFolder(Path(sys.argv[1])).spec.is_file():
        take_picture_of_finding(program, Path(sys.argv[1]), IMAGES)
    else:
        sys.exit(f"{sys.argv[1]} is not a run folder")
