"""The one reader and the one writer of records."""

import os

import msgspec
import pytest

from quorumquake.harness.core.record import Record, UnusableRecord, Writer
from quorumquake.harness.history.run_folder import RunFolder


class Note(msgspec.Struct):
    number: int


NOTES = Record[Note]("notes.jsonl", Note)
ONE, TWO = b'{"number":1}', b'{"number":2}'
BOM = b"\xef\xbb\xbf"


@pytest.fixture
def folder(tmp_path):
    return RunFolder(tmp_path)


def test_a_folder_and_an_attachment_get_the_same_lines(folder):
    lines = []
    for note in (Note(1), Note(2)):
        NOTES.append(folder, [note])
        Writer(lines).add(note)
    assert NOTES.path(folder).read_bytes() == b"".join(lines)
    assert list(NOTES.read(folder)) == list(NOTES.read(None, {NOTES.name: lines})) == [Note(1), Note(2)]


@pytest.mark.parametrize(
    "content",
    [
        BOM + ONE + b"\r\n" + TWO + b"\r\n",
        BOM + b"\n" + ONE + b"\n \r\n" + BOM + TWO + b"\n\n",
        ONE + b"\n" + TWO,
        ONE + b"\n" + TWO + b"\n" + ONE[:-1],
        ONE + b"\n" + TWO + b"\n\0\0\0",
    ],
)
def test_an_editor_or_a_kill_does_no_damage(folder, content):
    NOTES.path(folder).write_bytes(content)
    assert list(NOTES.read(folder)) == [Note(1), Note(2)]


@pytest.mark.parametrize("bad", [ONE[:-1], b"\xff", b'{"number":"\x1b[2J"}', b'{"more":' + b"[" * 100_000])
def test_damage_names_its_line_after_the_earlier_entries(folder, bad):
    NOTES.path(folder).write_bytes(b"\n".join([ONE, b"", bad, TWO]))
    entries = iter(NOTES.read(folder))
    assert next(entries) == Note(1)
    with pytest.raises(UnusableRecord, match=r"notes\.jsonl .* line 3"):
        next(entries)
    assert list(NOTES.read(folder).sound()) == [Note(1), Note(2)]


@pytest.mark.parametrize("lines", [[ONE[:-1], TWO], [ONE + b"\r" + TWO]])
def test_only_the_last_line_may_be_cut_short(lines):
    with pytest.raises(UnusableRecord, match="line 1"):
        list(NOTES.parse(lines))


@pytest.mark.parametrize("make", [lambda _: None, os.mkdir, os.mkfifo])
def test_a_file_that_is_missing_or_not_regular_is_unusable(folder, make):
    make(NOTES.path(folder))
    with pytest.raises(UnusableRecord, match="cannot be read"):
        list(NOTES.read(folder))


def test_a_history_without_the_attachment_has_no_empty_record():
    with pytest.raises(UnusableRecord, match=NOTES.name):
        list(NOTES.read(None, {}))


def test_the_limit_is_on_a_line_and_not_on_the_file(folder, monkeypatch):
    monkeypatch.setenv("QUORUMQUAKE_MAX_RECORD_MIB", "1")
    half = ONE + b" " * 2**19
    NOTES.path(folder).write_bytes(b"\n".join([half] * 3))
    assert len(list(NOTES.read(folder))) == 3
    NOTES.path(folder).write_bytes(half + b" " * 2**19)
    with pytest.raises(UnusableRecord, match="QUORUMQUAKE_MAX_RECORD_MIB"):
        list(NOTES.read(folder))
