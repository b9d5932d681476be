"""Text comes back as it was saved, however short the file and however rare its accents."""

import pytest

from quorumquake.harness.core.encoding import decode

HEAD = "process,f,value,type,start,end\r\n"
WESTERN = ["é", "Köln", "€5", "ÄÖÜ", "½", "µs", "Œuvre", "a\xa0b", "ÿþ", "\x1b[31mß\x1b[0m"]
UNICODE = [
    ("utf-8", "", "UTF-8"),
    ("utf-8", "\ufeff", "UTF-8"),
    ("utf-16-le", "\ufeff", "UTF-16"),
    ("utf-16-be", "\ufeff", "UTF-16"),
    ("utf-16-le", "", "UTF-16"),
    ("utf-16-be", "", "UTF-16"),
]


def table(value):
    return f"{HEAD}0,write,{value},ok,1,2\r\n"


@pytest.mark.parametrize(("codec", "mark", "name"), UNICODE)
def test_unicode_needs_no_assumption(codec, mark, name):
    for text in map(table, ["plain", *WESTERN, "日本", "Привет", "😀"]):
        decoded = decode((mark + text).encode(codec))
        assert (decoded.text, decoded.encoding, decoded.assumption) == (text, name, "")


@pytest.mark.parametrize("value", WESTERN)
def test_one_accent_is_windows_1252(value):
    decoded = decode(table(value).encode("cp1252"))
    assert (decoded.text, decoded.assumption) == (table(value), "Windows-1252 instead of UTF-8")


@pytest.mark.parametrize("codec", ["utf-8", "cp1252"])
def test_the_only_accent_may_come_late(codec):
    text = table("a") * 20_000 + table("é")
    assert decode(text.encode(codec)).text == text


@pytest.mark.parametrize("text", ["", table("é\0"), table("é\1\2\3")])
def test_empty_files_and_control_characters_are_utf_8(text):
    assert decode(text.encode()) == (text, "UTF-8")


def test_damaged_bytes_still_differ():
    assert decode(HEAD.encode() + b"\x81,\x8d\n").text == HEAD + "\\x81,\\x8d\n"
