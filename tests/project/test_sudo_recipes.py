"""The manual's commands with sudo also work with sudo-rs, which ignores ``-E``."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_no_page_relies_on_sudo_to_keep_the_whole_environment():
    pages = [ROOT / "README.md", *(ROOT / "docs").rglob("*.md")]
    assert [page.name for page in pages if re.search(r"sudo +(-\w*E|--preserve-env(?!=))", page.read_text())] == []


def test_a_job_with_sudo_keeps_the_variables_of_its_summary():
    needed = set(re.findall(r"GITHUB_\w+", (ROOT / "reports/campaigns/ci_output.py").read_text()))
    (kept,) = re.findall(r"sudo --preserve-env=(\S+)", (ROOT / "docs/docker.md").read_text())
    assert set(kept.split(",")) >= needed != set()
