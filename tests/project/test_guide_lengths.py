"""A how-to leads through one task, so it is short."""

from pathlib import Path

import pytest

GUIDES = sorted((Path(__file__).resolve().parents[2] / "docs" / "how-to").glob("*.md"))
MOST_WORDS = 800  # as ``wc -w`` counts them; aim for 700
MOST_WORDS_IN_ALL = 18_000


def words_in(page: Path) -> int:
    return len(page.read_text(encoding="utf-8").split())


@pytest.mark.parametrize("page", GUIDES, ids=lambda page: page.name)
def test_a_guide_is_short(page: Path) -> None:
    assert words_in(page) <= MOST_WORDS, "keep one task: split the page, or move its details to docs/reference/"


def test_all_guides_together_are_short() -> None:
    assert 0 < sum(map(words_in, GUIDES)) <= MOST_WORDS_IN_ALL
