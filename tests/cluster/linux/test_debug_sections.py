"""Debug sections of programs that gcc and objcopy have made."""

import io
import re
import subprocess

import pytest

from quorumquake.cluster.linux.debug_sections import ElfProgram, UnreadableProgram
from tests.support.needs import need_program

PADDING = 300_000
BEFORE = b"the header of an archive"


def run(*words):
    return subprocess.run([need_program(words[0]), *words[1:]], check=True, capture_output=True, text=True).stdout


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    """A program with one debug section that a backtrace loads, and one that it does not."""
    folder = tmp_path_factory.mktemp("elf")
    (folder / "main.c").write_text("int main(void) { return 0; }")
    (folder / "zeros").write_bytes(bytes(PADDING))
    run("gcc", "-o", folder / "plain", folder / "main.c")
    run("objcopy", "--strip-debug", folder / "plain")
    run("objcopy", *(f"--add-section=.debug_{name}={folder}/zeros" for name in ("str", "pubnames")), folder / "plain")
    return folder / "plain"


def program_in(content):
    file = io.BytesIO(BEFORE + content + bytes(512))
    return ElfProgram(io.BytesIO(content)), file


@pytest.mark.parametrize(("form", "size"), [("zlib-gnu", PADDING), ("zlib-gabi", PADDING), ("none", 0)])
def test_compressed_sections_are_measured_and_hidden(plain, tmp_path, form, size):
    path = tmp_path / "program"
    run("objcopy", f"--compress-debug-sections={form}", plain, path)
    content = path.read_bytes()
    program, file = program_in(content)
    assert program.inflated_size == size

    program.hide_debug_sections(file, len(BEFORE))
    hidden = file.getvalue()[len(BEFORE) : -512]
    assert hidden == content.replace(b"debug_str", b"nodbg_str").replace(b"debug_pub", b"nodbg_pub")
    assert program_in(hidden)[0].inflated_size == 0
    path.write_bytes(hidden)
    subprocess.run([path], check=True)
    assert not re.search(r"\.z?debug_", run("readelf", "--sections", "--wide", path))


def test_other_and_damaged_files_are_refused(plain):
    content = plain.read_bytes()
    far_table = content[:40] + b"\xff" * 8 + content[48:]
    no_names = content[:62] + b"\xff\xff" + content[64:]
    for damaged in (b"", b"#!/bin/sh\nexec tikv\n", content[:30], content[:-1], far_table, no_names):
        with pytest.raises(UnreadableProgram):
            program_in(damaged)
