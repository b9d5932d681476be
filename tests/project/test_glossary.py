"""The glossary explains each word with which the terminal begins a line of a result."""

import ast
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ADD_A_LINE = {"entry", "verbatim", "notice", "fact", "incident", "optional"}
PLAIN_WORDS = {
    "",
    "cluster",
    "error",
    "note",
    "page",
    "passed",
    "report",
    "result",
    "stderr",
    "tested",
    "time",
    "warning",
}


def labels_in(source):
    """The texts that ``source`` passes to a method of ``Page`` or ``FirstScreen`` as the name of a line."""
    for call in ast.walk(ast.parse(source)):
        if isinstance(call, ast.Call) and getattr(call.func, "attr", "") in ADD_A_LINE and call.args:
            name = call.args[0]
            choices = (name.body, name.orelse) if isinstance(name, ast.IfExp) else (name,)
            yield from (each.value.strip() for each in choices if isinstance(each, ast.Constant))


def unexplained(labels):
    page = (ROOT / "docs/reference/glossary.md").read_text()
    first_cells = " ".join(re.findall(r"^\| (.+?) \|", page, re.MULTILINE))
    terms = {term.lower() for term in re.findall(r"\*\*(.+?)\*\*", page) + re.findall(r"`(.+?)`", first_cells)}
    return {label for label in labels - PLAIN_WORDS if not {label.lower(), label.lower().removesuffix("s")} & terms}


def test_the_glossary_has_the_name_of_each_line():
    labels = {label for path in (ROOT / "reports").rglob("*.py") for label in labels_in(path.read_text())}
    assert {"served", "reached"} <= labels
    assert unexplained(labels) == set(), "add them to docs/reference/glossary.md"


def test_a_new_name_is_detected():
    source = 'page.entry("" if number else "quirks", text); page.verbatim("  faults", text)'
    assert unexplained(set(labels_in(source))) == {"quirks"}
