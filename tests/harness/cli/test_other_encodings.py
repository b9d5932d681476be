"""A command line that is not UTF-8 is refused, because no file of a run could store it."""

from pathlib import Path

import pytest

from quorumquake.harness.config.options import IN_FILE
from quorumquake.harness.core.errors import UsageError
from tests.compat.conftest import call

LATIN = b"caf\xe9".decode(errors="surrogateescape")


@pytest.mark.parametrize("value", [LATIN, Path(LATIN), (f"a={LATIN}",), {"a": LATIN}, {LATIN: 1}], ids=ascii)
def test_no_option_takes_it(value):
    for name, option in IN_FILE.items():
        with pytest.raises(UsageError, match=f"--{name} .*UTF-8"):
            option.read(value, "--")


@pytest.mark.parametrize(
    "words",
    [
        "run bank --name X",
        "run X",
        "run bank --time-limit 1 --scenario X.toml",
        "drill --limit X",
        "lab note X",
        "cluster up --name X",
        "check . --kind X",
        "gate X.toml",
    ],
)
def test_a_command_ends_with_one_sentence(words, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    done = call(*words.replace("X", LATIN).split())
    assert (done.code, done.err.count("\n")) == (2, 1), ascii(done)
