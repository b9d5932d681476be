"""Every TOML file of a user is read in the same way, and a file in another encoding is refused."""

import codecs

import pytest

from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.config.given_options import read_file, run_fields
from quorumquake.harness.config.toml_file import read_toml
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.gate.command import read_gate
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.workloads.parts.http_mapping import read_mapping

MAPPING = """accounts = ["Zoë", "Ben"]
[transfer]
request = "POST /move"
[read]
request = "GET /balances"
balances = "accounts"
"""


def mapping_of(path):
    return read_mapping(
        run_fields({"mapping": str(path), "target": "http://127.0.0.1:1"}, {})["workload_options"]["mapping"]
    )


READERS = {
    "config": (lambda path: read_file(path, path.parent), "# ë\nseed = 7\n"),
    "pyproject.toml": (lambda path: read_file(None, path.parent), "# ë\n[tool.quorumquake]\nseed = 7\n"),
    "gate": (read_gate, '# ë\nworkloads = ["bank"]\n'),
    "scenario": (lambda path: read_scenario(path, {}), '# ë\nscenario = 1\nworkload = "bank"\nseed = 7\nfaults = []\n'),
    "mapping": (mapping_of, MAPPING),
    "known": (
        read_known,
        '# ë\n[[known]]\nanomaly = "lost"\ntext = "the element"\nlink = "https://a.example"\nuntil = 2099-01-01\n',
    ),
}


@pytest.fixture(params=READERS)
def reader(request, tmp_path):
    read, text = READERS[request.param]
    return read, text, tmp_path / request.param


def test_a_byte_order_mark_is_skipped(reader):
    read, text, path = reader
    path.write_text(text, encoding="utf-8")
    plain = read(path)
    path.write_text(text, encoding="utf-8-sig")
    assert read(path) == plain


@pytest.mark.parametrize(
    ("encoding", "mark", "message"),
    [
        ("latin-1", b"", r"is not UTF-8 \(line 3\)"),
        ("utf-16-le", codecs.BOM_UTF16_LE, "is in UTF-16"),
        ("utf-16-be", codecs.BOM_UTF16_BE, "is in UTF-16"),
        ("utf-16-le", b"", "is in UTF-16"),
    ],
)
def test_another_encoding_is_refused(reader, encoding, mark, message):
    read, text, path = reader
    path.write_bytes(mark + f"\n\n{text}".encode(encoding))
    with pytest.raises(UsageError, match=message) as error:
        read(path)
    assert str(error.value).startswith(str(path))


def test_a_mistake_has_its_position(reader):
    read, text, path = reader
    path.write_text(f"\nx = = 1\n{text}", encoding="utf-8")
    with pytest.raises(UsageError, match=r"is not valid TOML: .*\(at line 2, column 5\)"):
        read(path)


def test_a_missing_file(tmp_path):
    with pytest.raises(UsageError, match=r"cannot read .*missing.toml: No such file or directory"):
        read_toml(tmp_path / "missing.toml")


def test_a_number_that_python_does_not_read(tmp_path):
    path = tmp_path / "long.toml"
    path.write_text(f"x = {'1' * 5000}")
    with pytest.raises(UsageError, match="a number is longer than 1,000 characters"):
        read_toml(path)
