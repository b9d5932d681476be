"""The messages that servers repeat during a stall. A server that refuses something often logs why each time."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from quorumquake.harness.core.text import instant, period, printable
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.reports.servers.node_logs import SEARCHED_TEXT, NodeLogs
from quorumquake.reports.story.events import lines_naming
from quorumquake.reports.story.model import Step, Story, StoryLine

_OFTEN: Final = 3  # times, at least
_QUOTED: Final = 2  # messages
_WHOLE: Final = 8_000  # characters of a line; a region's id may follow the keys and peers of another one
_QUOTE: Final = 160  # characters
_LEVELS: Final = ("[WARN]", "[ERROR]")
_STRING: Final = r'"((?:[^"\\]|\\.)*)"'
_MESSAGE: Final = re.compile(rf"\[{_STRING}\]")
_ERROR: Final = re.compile(rf"\[err(?:or)?={_STRING}\]")
_BOUNDS: Final = re.compile(r"(?:start|end)[ _-]?key.*", re.IGNORECASE)
_NAMED: Final = re.compile(r'\[(?:exist|\w*region)="(?:Some\()?id: (\d{1,18})\b|(?:_region_id=|\bregion )(\d{1,18})\b')
_NUMBER: Final = re.compile(r"\d+")


class Repeat(NamedTuple):
    """A message that one server has repeated.

    Attributes:
        quote: the last message in quotes, with its error.
        other: another region that its last line names, if any.
    """

    quote: str
    lines: list[StoryLine]
    other: int | None

    @property
    def node(self) -> str:
        """The server that logged it."""
        return self.lines[0].node

    def sentence(self) -> str:
        """Return the message, and how often and when the server logged it."""
        when = period(self.lines[0].time, self.lines[-1].time)
        names = f", and named region {self.other}" if self.other else ""
        return f"{self.node} logged {self.quote} {len(self.lines):,} times from {when}{names}."


def region_repeats(logs: NodeLogs | None, anomaly: Anomaly, region: int, store: str) -> list[Repeat]:
    """Return what the stores repeat about a region. The messages of ``store`` come first."""
    lines = lines_naming(logs, [f"[region_id={region}]"], anomaly.end_ns or 0, _WHOLE)
    return _repeats(lines, anomaly, region, store)


def warning_repeats(
    logs: NodeLogs | None, anomaly: Anomaly, *, nodes: Collection[str] = (), about: str = ""
) -> list[Repeat]:
    """Return the repeated warnings and errors that name no region.

    ``nodes`` limits them to these servers, and ``about`` to the lines that match this pattern.
    """
    lines = [
        line
        for line in lines_naming(logs, _LEVELS, anomaly.end_ns or 0, _WHOLE)
        if (not nodes or line.node in nodes) and "[region_id=" not in line.text and re.search(about, line.text)
    ]
    return _repeats(lines, anomaly, None, "")


def add_repeats(story: Story, repeats: Iterable[Repeat], where: str = "") -> None:
    """Add a sentence, a step, and the first and the last line of each repeated message."""
    for repeat in repeats:
        first, last = repeat.lines[0], repeat.lines[-1]
        what = f"logged {repeat.quote}, {len(repeat.lines):,} times until {instant(last.time)}"
        story.observed.append(repeat.sentence())
        story.steps.append(Step(first.time, repeat.node, what, where))
        texts = {line.text[: SEARCHED_TEXT - 1] for line in repeat.lines}
        story.logs = [line for line in story.logs if line.text[: SEARCHED_TEXT - 1] not in texts]
        story.logs += [StoryLine(line.time, line.node, printable(line.text, SEARCHED_TEXT)) for line in (first, last)]
    story.steps.sort(key=lambda step: step.time)
    story.logs.sort(key=lambda line: line.time)


def _repeats(lines: Iterable[StoryLine], anomaly: Anomaly, region: int | None, store: str) -> list[Repeat]:
    """Return the highest-ranked messages that servers repeated during the stall. Each is quoted for one server only."""
    alike: dict[tuple[str, str], list[StoryLine]] = defaultdict(list)
    for line in lines:
        if (message := _MESSAGE.search(line.text)) and not message[1].startswith("execute "):  # that is progress
            alike[line.node, _NUMBER.sub("", message[1])].append(line)
    found = [
        (message, Repeat(_quote(same[-1].text), same, _other_region(same[-1].text, region)))
        for (_, message), same in alike.items()
        if sum(line.time >= (anomaly.start_ns or 0) for line in same) >= _OFTEN
    ]

    def rank(repeat: Repeat) -> tuple[bool, bool, bool, int]:
        is_warning = any(level in repeat.lines[-1].text for level in _LEVELS)
        return repeat.node != store, repeat.other is None, not is_warning, -len(repeat.lines)

    best: dict[str, Repeat] = {}
    for message, repeat in sorted(found, key=lambda pair: rank(pair[1])):
        best.setdefault(message, repeat)
    return list(best.values())[:_QUOTED]


def _quote(text: str) -> str:
    message, error = (
        printable(_BOUNDS.sub("", found[1]).replace('\\"', '"').strip(), _QUOTE) if found else ""
        for found in (_MESSAGE.search(text), _ERROR.search(text))
    )
    return f'"{message}" ({error})' if error else f'"{message}"'


def _other_region(text: str, own: int | None) -> int | None:
    named = (int(field or words) for field, words in _NAMED.findall(text))
    return next((region for region in named if region and region != own), None)
