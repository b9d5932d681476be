"""The tutorial, followed to the letter. tests/servers/docker/test_tutorial.py has its step in Docker."""

from pathlib import Path

import pytest

from tests.support import tutorial
from tests.support.forked import quorumquake


def apply(diff: str, path: Path) -> None:
    old, new = ("".join(line[1:] for line in diff.splitlines(keepends=True) if line[0] == sign) for sign in "-+")
    text = path.read_text()
    assert text.count(old) == 1, f"{path.name} must have this once: {old}"
    path.write_text(text.replace(old, new))


@pytest.mark.long
def test_the_steps_without_docker_work_as_written(tmp_path: Path) -> None:
    text = "".join(section for title, section in tutorial.sections().items() if title != tutorial.IN_DOCKER)
    output = ""
    for step in tutorial.steps(text):
        if isinstance(step, tutorial.Command):
            done = quorumquake(*step.words, cwd=tmp_path)
            output = " ".join(done.stdout.split())
            assert done.returncode == step.code, f"{step.line}\n{done.stdout}{done.stderr}"
        elif step.language == "text":
            assert " ".join(step.text.split()) in output
        elif step.language == "diff":
            apply(step.text, tmp_path / step.file)
        else:
            (tmp_path / step.file).write_text(step.text)
    assert (tmp_path / "runs" / "latest" / "report.html").is_file()
    assert (tmp_path / "short.toml").read_text().count('kind = "partition"') == 1
    assert 'failures="4"' in (tmp_path / "junit.xml").read_text()
