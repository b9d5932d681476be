"""The four writers print any document, agree with each other, and keep text as text."""

import html
import xml.etree.ElementTree as ET

import pytest
from hypothesis import given
from hypothesis import strategies as st
from markdown_it import MarkdownIt
from markupsafe import Markup

from quorumquake.harness.core.errors import ExitCode
from quorumquake.reports.document.junit import junit_of
from quorumquake.reports.document.markdown import markdown_of
from quorumquake.reports.document.model import (
    Bullets,
    Case,
    Code,
    Command,
    Document,
    Fact,
    Figure,
    Level,
    Note,
    Paragraph,
    Row,
    Section,
    Table,
    Text,
)
from quorumquake.reports.document.page import blocks_html, page_of
from quorumquake.reports.document.publish import publish
from quorumquake.reports.document.screen import screen_text

WRITERS = {
    "screen": screen_text,
    "markdown": markdown_of,
    "junit": lambda document: junit_of(document).decode(),
    "details": lambda document: screen_text(document, details=True),
    "page": page_of,
}


def every_block(text):
    table = Table([text(), text()], [Row([text(), [text(), Text(text(), is_aside=True)]], text())], caption=text())
    inner = [table, Table([text(), text()], [Row([text()], text())]), Bullets([text()]), Code([text()])]
    marked = Text(text(), link="#a", mark="bad", is_code=True)
    return [
        Paragraph(marked),
        Note(text(), text()),
        Fact(text(), text()),
        Command(text(), text()),
        Section(text(), inner),
    ]


def document_of(*blocks):
    return Document("Valid", ExitCode.VALID, blocks)


@pytest.mark.parametrize("writer", WRITERS)
def test_each_writer_shows_each_text(writer):
    texts = [f"T{number}x" for number in range(40)]
    unused = iter(texts)
    output = WRITERS[writer](document_of(*every_block(lambda: next(unused))))
    assert [text for text in texts if text not in output] == list(unused)


@pytest.mark.parametrize("level", Level)
def test_a_level_chooses_the_writers_of_a_block_a_row_and_a_text(level):
    rows = [Row(["a", ["b", Text("Piece", level=level)]]), Row(["Row", "c"], level=level)]
    document = document_of(Fact("a", "Block", level=level), Table(["a", "b"], rows))
    expected = list(WRITERS)[(0, 1, 3, 4)[level] :]
    for word in ("Block", "Row", "Piece"):
        assert [name for name, write in WRITERS.items() if word in write(document)] == expected


def test_text_stays_text():
    hostile = "<script>x</script> ``` [a](b) | @me \x1b[2J\n::error::x"
    document = Document(
        hostile, ExitCode.ANOMALY, every_block(lambda: hostile), cases=[Case(hostile, "error", hostile)]
    )
    assert "<script>" not in page_of(document)
    assert "\x1b" not in screen_text(document)
    ET.fromstring(junit_of(document))
    rendered = MarkdownIt().enable("table").render(markdown_of(document))
    assert not any(tag in rendered for tag in ("<script", "<a "))


def test_a_link_cannot_run_a_script_and_a_figure_is_not_escaped():
    shown = blocks_html([Paragraph(Text("a", link="javascript:alert(1)")), Figure(Markup("<svg></svg>"))])
    assert 'href="./javascript' in shown
    assert "<svg></svg>" in shown


words = st.text("abcW,", min_size=1, max_size=30)
sentences = st.lists(words, min_size=1, max_size=15).map(" ".join)


@given(st.integers(1, 9), st.data())
def test_any_table_fits_the_screen_and_keeps_each_word(columns, data):
    line = st.lists(sentences | words, min_size=columns, max_size=columns)
    heads, rows = data.draw(line), data.draw(st.lists(line, min_size=1, max_size=3))
    text = screen_text(document_of(Table(heads, [Row(row, "a note") for row in rows])))
    assert max(map(len, text.splitlines())) <= 80
    assert {word for row in rows for cell in row for word in cell.split()} <= set(text.split())


def test_the_first_screen_says_less_in_whole_sentences():
    first, second = "The store kv1 " + "really " * 12 + "crashed at 3.5 s.", "It " + "soon " * 20 + "came back."
    document = document_of(Note("incident", f"{first} {second}", lines=1))
    assert " ".join(screen_text(document).split()).endswith(first)
    assert second in " ".join(screen_text(document, details=True).split())


def test_optional_facts_take_only_the_lines_that_are_left():
    optional = [Fact(f"more {number}", "x", is_optional=True) for number in range(20)]
    text = screen_text(document_of(*optional, Fact("tested", "bank")))
    assert len(text.splitlines()) == 14
    assert all(name in text for name in ("more 0:", "tested:"))


@pytest.mark.parametrize(("code", "tag"), [(ExitCode.ANOMALY, "failure"), (ExitCode.UNKNOWN, "error")])
def test_junit_never_passes_a_command_that_has_not_passed(code, tag):
    suite = ET.fromstring(junit_of(Document("Why", code, cases=[Case("seed 1")])))
    assert suite.find(f"testcase/{tag}").get("message") == "Why"


def test_publish_writes_the_other_files_if_one_cannot_be_written(tmp_path, capsys):
    files = {"junit": tmp_path / "no" / "junit.xml", "markdown": tmp_path / "a.md", "page": tmp_path / "a.html"}
    assert publish(document_of(Fact("tested", "a & b")), json={"a": 1}, **files) == ExitCode.ENVIRONMENT
    assert capsys.readouterr().out == '{"a":1}\n'
    assert "a & b" in html.unescape(files["page"].read_text())
    assert files["markdown"].exists()
