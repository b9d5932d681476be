"""The interactive timeline as parts of a page: markup with the data, a style sheet, and one script."""

import base64
import functools
import graphlib
import hashlib
import re
from pathlib import Path
from typing import Final

import msgspec
from markupsafe import Markup

from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.reports.timeline.payload import Extras, build_payload

_FOLDER: Final = Path(__file__).parent
_IMPORT: Final = re.compile(r'^import [^;]* from "(\..*)";\n', re.MULTILINE)
_EXPORT: Final = re.compile("^export ", re.MULTILINE)


class Timeline(msgspec.Struct, frozen=True):
    """The parts of the interactive timeline, which a template puts into its page.

    The element ``#interactive-timeline`` is hidden until the script has started. Then the script gives ``<html>`` the
    class ``has-timeline``, and the style hides elements of the class ``without-timeline``, except in print. A link to
    ``#op=N`` opens the operation with the index N (``OpView.index``).

    Attributes:
        markup: the timeline and its data.
        style: CSS, without the ``<style>`` tag.
        script: the ``<script>`` element, for the end of the body.
        script_hash: its source in the content security policy, with the quotes: ``'sha256-...'``.
    """

    markup: Markup
    style: Markup
    script: Markup
    script_hash: str


def build_timeline(history: History, results: Results, extras: Extras) -> Timeline:
    """Return the timeline of a history of a run, or from any file that ``check`` takes."""
    payload = build_payload(history, results, extras)
    script, script_hash = inline_script(join_modules(_FOLDER / "scripts" / "main.js"))
    return Timeline(
        markup=_read("timeline.html")
        + Markup('<script type="text/plain" id="timeline-data">{}</script>').format(payload),
        style=_read("timeline.css"),
        script=script,
        script_hash=script_hash,
    )


def inline_script(source: str) -> tuple[Markup, str]:
    """Return the element for a script of our own, and its source for the content security policy."""
    digest = base64.b64encode(hashlib.sha256(source.encode()).digest()).decode()
    return Markup(f'<script type="module">{source}</script>'), f"'sha256-{digest}'"  # noqa: S704 (our own files)


@functools.cache
def join_modules(main: Path) -> str:
    """Return a module and all that it imports as one, because those inside a page cannot import each other.

    Their top-level names must differ.
    """
    sources: dict[Path, str] = {}
    imports: dict[Path, list[Path]] = {}
    paths = [main.resolve()]
    while paths:
        if (path := paths.pop()) not in sources:
            sources[path] = path.read_text(encoding="utf-8")
            imports[path] = [(path.parent / name).resolve() for name in _IMPORT.findall(sources[path])]
            paths += imports[path]
    joined = "\n".join(sources[path] for path in graphlib.TopologicalSorter(imports).static_order())
    return _EXPORT.sub("", _IMPORT.sub("", joined))


@functools.cache
def _read(name: str) -> Markup:
    return Markup((_FOLDER / name).read_text(encoding="utf-8"))  # noqa: S704 (our own files)
