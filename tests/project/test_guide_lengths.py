"""A how-to leads through one task, and a reference page says what a user gives and gets back. So both are short."""

from pathlib import Path

import pytest

from tests.project.reference_tables import DOCS, MARKED

GUIDES = sorted((DOCS / "how-to").glob("*.md"))
MOST_WORDS = 800  # as ``wc -w`` counts them; aim for 700
MOST_WORDS_IN_ALL = 18_000

REFERENCE = sorted((DOCS / "reference").glob("*.md"))
MOST_REFERENCE_WORDS = 1_400  # without the tables that come from the code
# Each of these pages is one list of terms, fields or workloads, which a reader searches as a whole.
MOST_WORDS_OF_LISTS = {
    "driver-protocol.md": 1_700,
    "glossary.md": 2_100,
    "history-formats.md": 1_550,
    "run-folder.md": 2_550,
    "workloads.md": 1_950,
}


def words_in(page: Path) -> int:
    return len(page.read_text(encoding="utf-8").split())


@pytest.mark.parametrize("page", GUIDES, ids=lambda page: page.name)
def test_a_guide_is_short(page: Path) -> None:
    assert words_in(page) <= MOST_WORDS, "keep one task: split the page, or remove what that task does not need"


def test_all_guides_together_are_short() -> None:
    assert 0 < sum(map(words_in, GUIDES)) <= MOST_WORDS_IN_ALL


@pytest.mark.parametrize("page", REFERENCE, ids=lambda page: page.name)
def test_a_reference_page_is_short(page: Path) -> None:
    words = len(MARKED.sub("", page.read_text(encoding="utf-8")).split())
    most = MOST_WORDS_OF_LISTS.get(page.name, MOST_REFERENCE_WORDS)
    assert words <= most, "say what a user gives and gets back; how the program does it belongs in the code"
