"""``--kv-binary``, ``--pd-binary`` and a binary in ``--against``."""

import os
import shutil
import subprocess

import pytest

from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.run.binaries import with_images
from quorumquake.reports.bug_report.steps import program_notes
from tests.support.docker.shell import SMALLEST, cleaning

pytestmark = cleaning  # `cluster clean` removes the images of binaries


@pytest.fixture
def names(docker_engine):
    """The options for images that only this test has."""
    names = {f"{role}-image": f"quorumquake-test/{role}-{os.getpid()}" for role in ("pd", "kv")}
    yield names
    for name in names.values():
        for tag in [tag for each in docker_engine.api.images(name) for tag in each["RepoTags"] if tag.startswith(name)]:
            docker_engine.api.remove_image(tag)


def build(folder, word):
    """Return a program that prints a word from its own library."""
    if not shutil.which("cc"):
        pytest.skip("a program with a library: install a C compiler")
    (folder / "my libs").mkdir(exist_ok=True)
    (folder / "word.c").write_text(f'const char *word(void) {{ return "{word}"; }}')
    (folder / "main.c").write_text("#include <stdio.h>\nconst char *word(void); int main(void) { puts(word()); }")
    subprocess.run(["cc", "-shared", "-fPIC", "word.c", "-o", "my libs/libword.so"], cwd=folder, check=True)
    subprocess.run(["cc", "main.c", "-Lmy libs", "-lword", "-Wl,-rpath,$ORIGIN/my libs"], cwd=folder, check=True)
    (folder / "a.out").chmod(0o644)
    return str(folder / "a.out")


def test_an_image_has_the_libraries_and_a_changed_library_gives_another_image(tmp_path, names, docker_engine):
    images = [with_images(names | {"against": build(tmp_path, word)})["against"] for word in ("old", "new", "old")]
    assert images[0] == images[2]
    outputs = [docker_engine.containers.run(each, remove=True, network_disabled=True) for each in images[:2]]
    assert outputs == [b"old\n", b"new\n"]


def test_a_missing_library_is_named(tmp_path):
    binary = build(tmp_path, "gone")
    (tmp_path / "my libs/libword.so").unlink()
    with pytest.raises(EnvironmentFailure, match=r"needs libword\.so"):
        with_images({"against": binary})


@pytest.mark.parametrize(
    ("options", "words"),
    [({}, "no program for Linux"), ({"cluster": "sim"}, "--cluster docker"), ({"scheduler": "tcp://x:1"}, "workers")],
)
def test_wrong_options_are_refused(options, words):
    with pytest.raises(UsageError, match=words):
        with_images({"kv-binary": __file__, **options})


def test_a_run_tests_a_binary_beside_the_image_of_pd(shell, names, standin_binaries, docker_engine):
    _, pd, *_, version = shell.images
    docker_engine.api.tag(f"{pd}:{version}", names["pd-image"], "v8.5.8")
    done = shell.run_with_retries(
        "run", "bank", "--kv-binary", str(standin_binaries / "tikv-server"), "--kv", "1", *SMALLEST,
        "--nemesis", "none", "--time-limit", "2", *(f"--{option}={name}" for option, name in names.items()),
    )  # fmt: skip
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    tag = read_spec(shell.newest()).docker.version
    assert "The reporter chose the images" in program_notes(["--version", tag], is_own_cluster=False)[0]
