"""The short end of a run or a search: 15 lines of 80 columns, and more for each finding and warning."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Literal

from rich.cells import cell_len

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import ELLIPSIS, count, listed, printable
from quorumquake.reports.terminal.text_page import MARGIN, NBSP, Page

COLUMNS: Final = 80
REST: Final = "The report has the rest, and --details prints it."
REST_WITHOUT_REPORT: Final = "The option --details prints the rest."
_LINES: Final = 14  # `replay` and some options print the 15th
_ROOM: Final = COLUMNS - MARGIN  # for the text beside a name
_TEXT: Final = 4_000  # characters of a text that are looked at
_INCIDENT_LINES: Final = 10
_WORD: Final = re.compile(r"(?:`[^`]*`|[^ ])+")  # a command in backticks is one word
_SENTENCE_END: Final = re.compile(r"(?<!\.)\.(?= )")
_TO_COPY: Final = re.compile(r"[/`]")

_Part = Literal["notice", "incident", "fact", "optional", "verbatim"]


@dataclass
class _Entry:
    """A name and a text. It gets ``lines`` lines of the screen, and can use up to ``most``."""

    part: _Part
    name: str
    text: str
    lines: int
    most: int

    def shown(self) -> list[str]:
        """Return the text in its lines. An ellipsis marks where words are left out."""
        if self.part == "verbatim":
            return [self.text]
        return (fit_sentences if self.part == "incident" else fit)(self.text, _ROOM, self.lines)


class FirstScreen:
    """Collects the entries of an outcome, and shares the lines of a screen among them.

    Each notice, fact, path and command gets one line. The spare lines go first to long notices, then to long facts,
    and last to the optional facts. The leading incident has lines of its own. Only a path or a command can be too wide.
    """

    def __init__(self, headline: str, code: ExitCode) -> None:
        self._code = code
        ending = f"(exit code {int(code)})"
        self._headline = fit(headline, COLUMNS, 3 if code == ExitCode.VALID else 4, ending)
        self._entries: list[_Entry] = []

    def notice(self, name: str, text: str, most: int = 3, *, least: int = 1) -> None:
        """Add a finding, a warning, or anything else that qualifies the verdict. It adds ``least`` lines."""
        self._add("notice", name, text, least, most)

    def incident(self, name: str, text: str, most: int = 3, *, may_grow: bool = False) -> None:
        """Add a paragraph on the leading incident or finding. All such paragraphs share ``_INCIDENT_LINES`` lines.

        It gets at most ``most`` lines; with ``may_grow``, one more if the other paragraphs leave one.
        """
        if lines := min(len(fit(text, _ROOM, most)), self._incident_lines_left()):
            self._add("incident", name, text, lines, lines + 1 if may_grow else lines)

    def _incident_lines_left(self) -> int:
        return _INCIDENT_LINES - sum(entry.lines for entry in self._entries_of("incident"))

    def fact(self, name: str, text: str, most: int = 2) -> None:
        """Add what was tested, or was not."""
        self._add("fact", name, text, 1, most)

    def optional(self, name: str, text: str) -> None:
        """Add a fact that is shown only if a line is left for it."""
        self._add("optional", name, text, 0, 1)

    def verbatim(self, name: str, text: str) -> None:
        """Add a path or a command, which is never wrapped or cut."""
        self._add("verbatim", name, text, 1, 1)

    def _add(self, part: _Part, name: str, text: str, lines: int, most: int) -> None:
        if text:
            self._entries.append(_Entry(part, name, text, lines, min(most, len(fit(text, _ROOM, most)))))

    def _entries_of(self, *parts: _Part) -> list[_Entry]:
        return [entry for entry in self._entries if entry.part in parts]

    def _share_spare_lines(self) -> None:
        for entry in self._entries_of("incident"):
            entry.lines = min(entry.most, entry.lines + self._incident_lines_left())
        spare = (
            _LINES - len(self._headline) - len(self._entries_of("fact", "verbatim")) - 2
        )  # a blank line, and the last one
        spare -= sum(not entry.name for entry in self._entries_of("notice"))  # these continue the sentence on a finding
        for entry in (*self._entries_of("notice"), *self._entries_of("fact"), *self._entries_of("optional")):
            more = max(min(entry.most - entry.lines, spare), 0)
            entry.lines += more
            spare -= more

    def text(self, rest: str = REST) -> str:
        """Return the screen without a final line feed. Its last line, ``rest``, says where the details are."""
        self._share_spare_lines()
        page = Page()
        for line in self._headline:
            page.line(line, page.style_of(self._code))
        _print(page, self._entries_of("incident", "notice"))
        page.blank()
        _print(page, self._entries_of("fact", "optional"))
        _print(page, self._entries_of("verbatim"))
        page.line(rest, "dim")
        return page.text().rstrip("\n")


def _print(page: Page, entries: Sequence[_Entry]) -> None:
    """Add the entries to a page. A name that repeats among the facts is printed once."""
    before = ""
    for entry in (entry for entry in entries if entry.lines):
        for number, line in enumerate(entry.shown()):
            is_continued = number > 0 or (entry.part == "fact" and entry.name == before)
            page.verbatim("" if is_continued else entry.name, line)
        before = entry.name


def fit(text: str, width: int, most: int, ending: str = "") -> list[str]:
    """Wrap a text into at most ``most`` lines. An ellipsis replaces the words that do not fit; ``ending`` stays.

    A path, or a command in backticks, is never split. It is left out, or it stays whole in a line that is too wide.
    """
    words = [_fit_word(word, width - 1) for word in _WORD.findall(printable(text, _TEXT))]
    last = [ending] if ending else []
    lines = _wrap([*words, *last], width)
    kept = min(len(words), len(" ".join(lines[:most]).split()) + 1)
    while len(lines) > most and kept > 1:
        kept -= 1
        *whole, cut = words[:kept]
        mark = f" {ELLIPSIS}" if _TO_COPY.search(cut) else ELLIPSIS
        lines = _wrap([*whole, cut.rstrip(",;:.") + mark, *last], width)
    return [line.replace(NBSP, " ") for line in lines]


def fit_sentences(text: str, width: int, most: int) -> list[str]:
    """Wrap a text like ``fit``, but cut it at the end of a sentence, unless that wastes more than half of the room."""
    lines = fit(text, width, most)
    shown = " ".join(lines)
    ends = [found.end() for found in _SENTENCE_END.finditer(shown)]
    if not shown.endswith(ELLIPSIS) or not ends or ends[-1] < len(shown) / 2:
        return lines
    kept = shown[: ends[-1]]
    return fit(f"{kept}{NBSP}{ELLIPSIS}", width, most)


def _fit_word(word: str, width: int) -> str:
    return word if _TO_COPY.search(word) else printable(word, width)


def _wrap(words: Sequence[str], width: int) -> list[str]:
    lines: list[str] = []
    for word in words:
        if lines and cell_len(f"{lines[-1]} {word}") <= width:
            lines[-1] += f" {word}"
        else:
            lines.append(word)
    return lines


def some_of(names: Sequence[str], before: str = "", after: str = "") -> str:
    """List as many names as fit into one line between two texts: ``kill, pause and 5 more``. Empty without names."""
    for shown in range(min(len(names), _ROOM), 0, -1):
        more = [f"{len(names) - shown:,} more"] if shown < len(names) else []
        text = before + listed([*(printable(name, _TEXT) for name in names[:shown]), *more]) + after
        if len(text) <= _ROOM or shown == 1:
            return text
    return ""


def fault_totals(verified: Mapping[str, int], unverified: int = 0) -> str:
    """Count faults in one line, with the kinds if they fit: ``7 verified (5 kill, 2 pause)``."""
    kinds = [f"{times:,} {kind}" for kind, times in (+Counter(verified)).most_common()]
    rest = f"; {unverified:,} unverified, not counted" if unverified else ""
    if not kinds:
        return f"none verified{rest}"
    total = f"{sum(verified.values()):,} verified"
    named = f"{total} ({', '.join(kinds)}){rest}"
    return named if len(named) <= _ROOM else f"{total}, of {count(len(kinds), 'kind')}{rest}"
