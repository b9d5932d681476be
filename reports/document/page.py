"""Writes a document as one HTML file, or its blocks as a part of another page."""

from collections.abc import Sequence
from functools import cache, partial
from itertools import groupby
from typing import Any

from markupsafe import Markup

from quorumquake.harness.core.known import Recognition
from quorumquake.reports.document.model import (
    Block,
    Code,
    Command,
    Document,
    Fact,
    Level,
    Section,
    folded,
    pieces,
    plain,
    shown,
    verdict_text,
)
from quorumquake.reports.pages.bug_links import own_reports
from quorumquake.reports.pages.render import jinja_environment, render_page


def page_of(document: Document) -> str:
    """Return the page. It loads nothing, and has no script."""
    blocks = shown([*document.blocks, *own_report_sections(document.bugs)], Level.PAGE)
    return render_page(
        "document/page",
        document.headline,
        document.code,
        subject=document.about[0] if document.about else "quorumquake",
        document=document,
        opening=[block for block in blocks if not isinstance(block, Section)],
        sections=[block for block in blocks if isinstance(block, Section)],
        **_helpers(document.bugs),
    )


def blocks_html(blocks: Sequence[Block], bugs: Sequence[Recognition | None] = ()) -> Markup:
    """Return blocks for another page, such as the report of a run. For ``bugs`` see ``Document``."""
    return _macros(bugs).blocks(shown(blocks, Level.PAGE), 2)


@cache
def verdict_html(verdict: str) -> Markup:
    """Return a verdict, such as ``holds``, with the colour and the sign that it has in a document."""
    return _macros(()).piece(verdict_text(verdict))


def own_report_sections(bugs: Sequence[Recognition | None]) -> list[Section]:
    """Return our own reports on these bugs. A page needs them, because its texts link to them."""
    return [folded(report.anchor, "Our bug report", report.title, [Code(report.lines)]) for report in own_reports(bugs)]


def _macros(bugs: Sequence[Recognition | None]) -> Any:
    return jinja_environment().get_template("document/blocks.html.j2").make_module(_helpers(bugs))


def _helpers(bugs: Sequence[Recognition | None]) -> dict[str, Any]:
    return {
        "bugs": bugs,
        "groups": _groups,
        "address": _address,
        "pieces": partial(pieces, level=Level.PAGE),
        "plain": partial(plain, level=Level.PAGE),
    }


def _groups(blocks: Sequence[Block]) -> list[tuple[str, list[Block]]]:
    """Return each run of blocks of one kind, with the name of that kind."""
    return [(kind, list(group)) for kind, group in groupby(blocks, _kind)]


def _kind(block: Block) -> str:
    if isinstance(block, Section) and block.fold:
        return "Fold"
    return "Pair" if isinstance(block, Fact | Command) else type(block).__name__


def _address(link: str) -> str:
    """Return a link that can only lead to an anchor, a file or the web, even if it comes from a stored file."""
    return link if link.startswith(("#", "./", "https://", "http://")) else f"./{link}"
