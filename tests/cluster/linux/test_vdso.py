"""The image of the vDSO, and the patch."""

import contextlib
import os
import re
import signal
import subprocess
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.linux.clock.vdso import (
    CODE_AT,
    ENTRIES,
    LISTING,
    PATCH_SIZE,
    ROWS,
    TRUE,
    ClockRow,
    ClockSettings,
    check_room,
    clocks_of,
    our_vdso,
    parse,
    patch,
    patched_image,
    vdso_address,
)
from quorumquake.harness.core.errors import EnvironmentFailure
from tests.support.needs import need_program

INT64 = st.integers(-(2**63), 2**63 - 1)
ANY_CLOCKS = st.builds(
    ClockSettings, st.tuples(*[st.builds(ClockRow, INT64, INT64, INT64, INT64)] * ROWS), INT64, INT64
)


def test_readelf_finds_the_same_functions_and_free_space(tmp_path):
    need_program("readelf", "binutils")
    vdso = our_vdso()
    (tmp_path / "vdso.so").write_bytes(vdso.image)
    output = subprocess.run(
        ["readelf", "-W", "--dyn-syms", "-S", "-h", tmp_path / "vdso.so"], capture_output=True, text=True, check=True
    ).stdout
    symbols = {name: int(value, 16) for value, name in re.findall(r"\d+: (\w{16}) .* (\w+)@@", output)}
    assert {name: symbols[name] for name in ENTRIES} == vdso.entries
    start = int(re.search(r"Start of section headers: *(\d+)", output)[1])
    count, size = (int(re.search(rf"{what} of section headers: *(\d+)", output)[1]) for what in ("Number", "Size"))
    assert start + count * size <= vdso.free < start + count * size + 16
    assert vdso_address(os.getpid()) % 4096 == 0


def test_a_process_that_is_starting_its_program_has_a_vdso():
    for _ in range(50):
        pid = os.posix_spawn(sys.executable, [sys.executable, "-c", "input()"], {})
        try:
            assert vdso_address(pid) % 4096 == 0
        finally:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)


@given(st.data())
def test_a_broken_image_causes_no_other_error(data):
    image = bytearray(our_vdso().image)
    for _ in range(data.draw(st.integers(1, 4))):
        image[data.draw(st.integers(0, 0x800) | st.integers(0x1400, len(image) - 1))] = data.draw(st.integers(0, 255))
    with contextlib.suppress(EnvironmentFailure):
        parse(bytes(image[: data.draw(st.sampled_from([len(image), 4096, 100, 0]))]))


def test_an_image_without_an_empty_end_is_refused():
    image = our_vdso().image
    with pytest.raises(EnvironmentFailure, match="is not empty"):
        parse(image[:-1] + b"x")
    parse(image)


def test_the_patch_must_fit():
    vdso = our_vdso()
    check_room(parse(vdso.image[: vdso.free + PATCH_SIZE]))
    with pytest.raises(EnvironmentFailure, match=f"has {PATCH_SIZE - 1} unused bytes, but {PATCH_SIZE} are needed"):
        check_room(parse(vdso.image[: vdso.free + PATCH_SIZE - 1]))


@given(ANY_CLOCKS)
def test_clocks_can_be_read_from_a_patched_image(clocks):
    vdso = our_vdso()
    image = patched_image(vdso, clocks)
    assert clocks_of(vdso, image) == clocks
    assert (image == vdso.image) == (clocks == TRUE)


@given(ANY_CLOCKS.filter(lambda clocks: clocks != TRUE), st.data())
def test_an_image_that_others_changed_is_detected(clocks, data):
    vdso = our_vdso()
    image = bytearray(patched_image(vdso, clocks))
    code = st.integers(0, vdso.free - 1) | st.integers(vdso.free + CODE_AT, len(image) - 1)
    image[data.draw(code)] ^= data.draw(st.integers(1, 255))
    assert clocks_of(vdso, bytes(image)) is None


def test_the_code_agrees_with_its_assembly(tmp_path):
    need_program("objcopy", "binutils")  # and its assembler
    text = [".intel_syntax noprefix", ".zero 32", "rows:", f".zero {CODE_AT - 32}"]
    for name, listing in LISTING.items():
        text.append(f"{name.removeprefix('__vdso_')}:")
        text += [line[21:] for line in listing.splitlines()]
    (tmp_path / "code.s").write_text("\n".join(text) + "\n")
    subprocess.run(["as", "--64", "-o", tmp_path / "code.o", tmp_path / "code.s"], check=True)
    subprocess.run(["objcopy", "-O", "binary", "-j", ".text", tmp_path / "code.o", tmp_path / "code.bin"], check=True)
    assert (tmp_path / "code.bin").read_bytes()[CODE_AT:] == patch(TRUE)[CODE_AT:]
