"""The manual stays short enough to read. The pages of the findings are bug reports, and do not count."""

import re

from tests.support.manual import DOCS

PAGES = [page for page in DOCS.rglob("*.md") if page.parent != DOCS / "findings"]
MOST_PAGES = 35
MOST_TERMS = 25


def test_the_manual_has_few_pages() -> None:
    assert 0 < len(PAGES) <= MOST_PAGES, "write on the page of the job that it serves"


def test_the_glossary_has_few_terms() -> None:
    terms = re.findall(r"\*\*(.+?)\*\*", (DOCS / "glossary.md").read_text(encoding="utf-8"))
    assert 0 < len(terms) <= MOST_TERMS, "use the field's word instead of a new term"
