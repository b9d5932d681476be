"""The blocks of a document. They hold plain text, and know nothing of terminals, Markdown or HTML."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, replace
from enum import IntEnum
from pathlib import PurePath
from typing import Final, Literal
from urllib.parse import quote

lazy from markupsafe import Markup

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import Recognition

LONGEST_TEXT: Final = 4_000  # characters; only hostile input is longer, and the writers cut it

type Mark = Literal["", "good", "bad", "unsure", "dim"]

_GOOD: Final = ("valid", "holds", "holds, without faults", "held", "verified", "better", "passed")
_BAD: Final = ("anomaly", "broken", "broken limit", "failed", "worse")
_NEUTRAL: Final = ("not applicable", "equal", "not judged")


class Level(IntEnum):
    """The shortest output that shows a part. All longer outputs show it too."""

    SCREEN = 0  # the first screen
    SUMMARY = 1  # Markdown and JUnit
    DETAILS = 2  # the screen of --details
    PAGE = 3


@dataclass(frozen=True)
class Text:
    """A piece of a paragraph, a fact or a cell.

    Attributes:
        link: for the page: ``#anchor``, ``https://…``, or a result of ``file_link``.
        mark: its colour. The page adds a sign, so the words must have the same meaning without it.
        is_aside: it explains the piece before it. It stands in brackets; in a cell, on a line below.
    """

    text: str
    _: KW_ONLY
    link: str = ""
    mark: Mark = ""
    is_code: bool = False
    is_aside: bool = False
    level: Level = Level.SCREEN


type Words = str | Text | Sequence[str | Text]  # the writers join the pieces without a space


@dataclass(frozen=True, kw_only=True)
class _Part:
    level: Level = Level.SCREEN


@dataclass(frozen=True)
class Paragraph(_Part):
    """Some sentences. With ``lines``, the first screen drops the last sentences until the others fit into so many."""

    text: Words
    _: KW_ONLY
    is_caption: bool = False
    lines: int = 0


@dataclass(frozen=True)
class Note(_Part):
    """A finding, a warning, or anything else that qualifies the verdict. For ``lines`` see ``Paragraph``."""

    name: str
    text: Words
    _: KW_ONLY
    lines: int = 0


@dataclass(frozen=True)
class Fact(_Part):
    """A name and its value. The first screen shows an optional fact only if it has room."""

    name: str
    text: Words
    _: KW_ONLY
    is_optional: bool = False


@dataclass(frozen=True)
class Command(_Part):
    """A command or a path to copy, which no writer wraps. On the page, a path can have a ``link``."""

    name: str
    text: str
    link: str = ""


@dataclass(frozen=True)
class Bullets(_Part):
    """A list."""

    items: Sequence[Words]


@dataclass(frozen=True)
class Code(_Part):
    """Lines that keep their spaces, such as a log or a program."""

    lines: Sequence[str]


@dataclass(frozen=True)
class Row(_Part):
    """A row of a table. Its ``note`` spans the columns: beside the first cell if that is the only one, else below."""

    cells: Sequence[Words]
    note: Words = ""


@dataclass(frozen=True)
class Table(_Part):
    """A table. The columns with the numbers in ``figures`` are aligned right, and their cells are not wrapped."""

    heads: Sequence[Words]
    rows: Sequence[Row]
    _: KW_ONLY
    figures: Sequence[int] = ()
    caption: Words = ""


@dataclass(frozen=True)
class Figure(_Part):
    """A plot, or other HTML that is escaped already. Only the page shows it, so only the page calls a function."""

    html: Markup | Callable[[], Markup]
    caption: Words = ""
    _: KW_ONLY
    is_small: bool = False  # it fits a phone, and is not stretched to the width of the page
    level: Level = Level.PAGE


@dataclass(frozen=True)
class Signature(_Part):
    """Boxes to tick, and lines for a name, a date and a signature. Only the page shows them."""

    choices: Sequence[str]
    _: KW_ONLY
    level: Level = Level.PAGE


@dataclass(frozen=True)
class Section(_Part):
    """Blocks below a heading. Sections can be nested.

    Attributes:
        anchor: its name in links.
        gist: the words beside the heading, on the page.
        fold: whether the reader of the page can fold it, and how it is at first.
    """

    title: str
    blocks: Sequence[Block]
    _: KW_ONLY
    anchor: str = ""
    gist: str = ""
    fold: Literal["", "open", "closed"] = ""


type Block = Paragraph | Note | Fact | Command | Bullets | Code | Table | Figure | Signature | Section


@dataclass(frozen=True)
class Case:
    """A test for JUnit. On GitHub, a failure and an error also become an annotation.

    Attributes:
        state: a ``failure`` blames the tested system; an ``error`` has no verdict.
        kind: the type of a state other than ``passed``, such as ``anomaly`` or ``budget``.
        message: why it has not passed, in one line. ``details`` are further lines.
        output: lines that even a passed test shows.
        group: it follows ``quorumquake.`` in the name of the class.
        warning: the title and the text of a warning on GitHub.
    """

    name: str
    state: Literal["passed", "failure", "error", "skipped"] = "passed"
    kind: str = ""
    message: str = ""
    _: KW_ONLY
    details: Sequence[str] = ()
    output: Sequence[str] = ()
    properties: Mapping[str, str] = frozendict()
    group: str = ""
    took_s: float = 0.0
    warning: tuple[str, str] | None = None


@dataclass(frozen=True)
class Document:
    """The result of a command, as people and CI systems see it.

    Attributes:
        headline: the verdict in one line, without the exit code.
        blocks: the page shows those outside of sections first, with the headline.
        about: phrases for the top of the page. The first names the kind of page, such as ``drill``.
        report: the path of the page, which the screen names at its end.
        footer: the last line of the first screen, which says where the rest is.
        bugs: the known bugs that texts mention. The page links them, and adds our own reports on them.
        has_loss: the verdict is valid although data was lost, so the page is not green.
        has_cover: on paper, all up to the signature is set densely, so that it fits the first page.
    """

    headline: str
    code: ExitCode
    blocks: Sequence[Block] = ()
    _: KW_ONLY
    cases: Sequence[Case] = ()
    about: Sequence[str] = ()
    report: str = ""
    footer: str = ""
    bugs: Sequence[Recognition | None] = ()
    has_loss: bool = False
    has_cover: bool = False


def verdict_text(verdict: str) -> Text:
    """Return a verdict, such as ``holds`` or ``anomaly``, with its mark."""
    if verdict in _NEUTRAL:
        return Text(verdict, mark="dim")
    return Text(verdict, mark="good" if verdict in _GOOD else "bad" if verdict in _BAD else "unsure")


def file_link(path: str | PurePath, anchor: str = "") -> str:
    """Return the link to a file, given its path from the folder of the page."""
    return f"./{quote(str(path))}{anchor and f'#{anchor}'}"


def folded(anchor: str, title: str, gist: str, blocks: Sequence[Block], *, is_open: bool = False) -> Section:
    """Return a section that the page can fold, and that a terminal shows only with ``--details``."""
    return Section(title, blocks, anchor=anchor, gist=gist, fold="open" if is_open else "closed", level=Level.DETAILS)


def facts(values: Mapping[str, Words], level: Level = Level.SCREEN) -> list[Fact]:
    """Return a fact for each entry."""
    return [Fact(name, value, level=level) for name, value in values.items()]


def pieces(words: Words, level: Level) -> list[Text]:
    """Return the pieces that an output of this level shows."""
    listed = [words] if isinstance(words, str | Text) else words
    texts = (Text(piece) if isinstance(piece, str) else piece for piece in listed)
    return [text for text in texts if text.text and text.level <= level]


def plain(words: Words, level: Level) -> str:
    """Return the words that an output of this level shows, as one text."""
    return "".join(f" ({text.text})" if text.is_aside else text.text for text in pieces(words, level)).strip()


def shown(blocks: Sequence[Block], level: Level) -> list[Block]:
    """Return the blocks that an output of this level shows, without empty blocks and hidden rows."""
    return [kept for block in blocks if block.level <= level and (kept := _pruned(block, level))]


def _pruned(block: Block, level: Level) -> Block | None:
    match block:
        case Section():
            inner = shown(block.blocks, level)
            return replace(block, blocks=inner) if inner else None
        case Table():
            rows = [row for row in block.rows if row.level <= level]
            return replace(block, rows=rows) if rows else None
        case Bullets():
            items = [item for item in block.items if pieces(item, level)]
            return replace(block, items=items) if items else None
        case Paragraph() | Note() | Fact() | Command():
            return block if pieces(block.text, level) else None
        case Code(lines=content) | Figure(html=content) | Signature(choices=content):
            return block if content else None
