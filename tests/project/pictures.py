"""Takes the screenshots of the manual from the report of a simulated run. ``make pictures`` runs it."""

from __future__ import annotations

import shutil
import sys
import tempfile
from pathlib import Path

import quorumquake as qq
from tests.reports.browser import launch, settle, visit

IMAGES = Path(__file__).resolve().parents[2] / "docs" / "images"
WIDE = {"width": 1200, "height": 1400}  # the timeline has its panel at the side
NARROW = {"width": 820, "height": 1400}  # text stays legible in a column of the manual
MARGIN_PX = 12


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


if __name__ == "__main__":
    program = shutil.which("chromium")
    if program is None:
        sys.exit("the screenshots need chromium on PATH (Debian: apt install chromium)")
    take_pictures(program, IMAGES)
