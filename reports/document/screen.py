"""Writes a document for a terminal of 80 columns. Only a path or a command can be wider."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from rich.cells import cell_len
from rich.console import Console
from rich.text import Text as RichText

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import printable
from quorumquake.reports.document.model import (
    LONGEST_TEXT,
    Block,
    Bullets,
    Code,
    Command,
    Document,
    Fact,
    Level,
    Note,
    Paragraph,
    Section,
    Table,
    plain,
    shown,
)
from quorumquake.reports.document.screen_table import Line, mark_of, table_lines
from quorumquake.reports.document.wrapping import COLUMNS, NBSP, first_sentences, wrap

REST: Final = "The report has the rest, and --details prints it."  # the usual footers
REST_WITHOUT_REPORT: Final = "The option --details prints the rest."
MARGIN: Final = 12  # columns of the names before notes, facts and commands
_LINES: Final = 14  # of the first screen, without its notes; `replay` and some options print the 15th
_VERDICT_STYLES: Final = frozendict({ExitCode.VALID: "bold green", ExitCode.ANOMALY: "bold red"})
_MARK_STYLES: Final = frozendict(good="green", bad="red", unsure="yellow")


def screen_text(document: Document, *, details: bool = False) -> str:
    """Return the first screen, or with ``details`` all that a terminal can show, without a final line feed.

    Rich decides on the colours: it honours ``NO_COLOR``, ``FORCE_COLOR`` and ``TERM=dumb``.
    """
    return _coloured(_lines(document, Level.DETAILS if details else Level.SCREEN))


def _coloured(lines: Iterable[Line]) -> str:
    console = Console(highlight=False)
    with console.capture() as capture:
        for line in lines:
            text = RichText.assemble(*((words, _MARK_STYLES.get(mark, mark)) for words, mark in line))
            text.rstrip()
            console.print(text, soft_wrap=True)
    return capture.get().rstrip("\n")


def plain_text(document: Document, level: Level) -> str:
    """Return the blocks of this level as a terminal would show them, without colours."""
    return "\n".join("".join(words for words, _ in line).rstrip() for line in _lines(document, level)).rstrip("\n")


def _lines(document: Document, level: Level) -> list[Line]:
    style = _VERDICT_STYLES.get(document.code, "bold yellow")
    ending = f"(exit code {int(document.code)})".replace(" ", NBSP)
    headline: list[Line] = [[(text, style)] for text in wrap(f"{document.headline} {ending}", COLUMNS)]
    blocks = shown([*document.blocks, Command("report", document.report)], level)
    if level != Level.SCREEN:
        return [*headline, *_blocks(blocks, level)]
    footer: list[Line] = [[(text, "dim")] for text in wrap(document.footer, COLUMNS)]
    return [*headline, *_blocks(_fitting(blocks, _LINES - len(headline) - len(footer)), level), *footer]


def _fitting(blocks: Sequence[Block], room: int) -> list[Block]:
    """Drop the last optional facts until the blocks fit into ``room`` lines. Notes and sections need no room."""
    kept = list(blocks)
    optional = [block for block in blocks if isinstance(block, Fact) and block.is_optional]
    while (
        optional
        and len(list(_blocks([block for block in kept if not isinstance(block, Note | Section)], Level.SCREEN))) > room
    ):
        kept.remove(optional.pop())
    return kept


def _blocks(blocks: Sequence[Block], level: Level) -> Iterator[Line]:
    before: Block | None = None
    for block in blocks:
        if _needs_blank_line(before, block):
            yield []
        yield from _block(block, before, level)
        before = block


def _needs_blank_line(before: Block | None, block: Block) -> bool:
    """Return whether a blank line sets off a table, a section, or the facts from the notes above them."""
    if isinstance(before, Table | Section) or isinstance(block, Table | Section):
        return True
    if isinstance(block, Paragraph):
        return before is not None
    return isinstance(block, Fact) and not isinstance(before, Fact | Command)


def _block(block: Block, before: Block | None, level: Level) -> Iterator[Line]:
    match block:
        case Section():
            yield from ([(text, "bold")] for text in wrap(block.title, COLUMNS))
            lines = list(_blocks(block.blocks, level))
            yield from lines[1:] if lines and not lines[0] else lines
        case Table():
            yield from table_lines(block, level)
            yield from ([(text, "dim")] for text in wrap(plain(block.caption, level), COLUMNS))
        case Paragraph():
            mark = "dim" if block.is_caption else mark_of(block.text, level)
            yield from ([(text, mark)] for text in _sentences(block, COLUMNS, level))
        case Note() | Fact():
            continues = isinstance(block, Fact) and isinstance(before, Fact) and before.name == block.name
            texts = _sentences(block, COLUMNS - MARGIN, level)
            yield from _named("" if continues else block.name, texts, mark_of(block.text, level))
        case Command():
            yield from _named(block.name, [printable(block.text, LONGEST_TEXT)], "")
        case Bullets():
            for item in block.items:
                for row, text in enumerate(wrap(plain(item, level), COLUMNS - len("- "))):
                    yield [("  " if row else "- ", ""), (text, mark_of(item, level))]
        case Code():
            yield from ([(f"  {printable(text.expandtabs(2), LONGEST_TEXT)}", "")] for text in block.lines)


def _sentences(block: Paragraph | Note | Fact, width: int, level: Level) -> list[str]:
    text = plain(block.text, level)
    lines = 0 if isinstance(block, Fact) or level != Level.SCREEN else block.lines
    return wrap(first_sentences(text, width, lines) if lines else text, width)


def _named(name: str, texts: Sequence[str], mark: str) -> Iterator[Line]:
    """Yield the texts beside their name. A name that is too long for the margin may get a line above them."""
    label = f"{printable(name, LONGEST_TEXT)}: " if name else ""
    if len(label) > MARGIN and texts and cell_len(label + texts[0]) > COLUMNS:
        yield from ([(text, "dim")] for text in wrap(f"{name}:", COLUMNS))
        label = ""
    for number, text in enumerate(texts):
        yield [(("" if number else label).ljust(MARGIN), "dim"), (text, mark)]
