"""A mistake in the file of a program is named, with the word or the value that would be right."""

import json

import pytest

from quorumquake.harness.cli import guarded, invoke

COMMIT = {"who": 1, "call": "commit"}


@pytest.mark.parametrize(
    ("steps", "words"),
    [
        ([{"who": 1, "call": "batch_get", "keys": "ab"}, COMMIT], "unknown call 'batch_get'; did you mean 'batch-get'"),
        ([COMMIT | {"how": "one_phase"}], "did you mean 'one-phase'"),
        ([{"who": 1, "call": "get", "key": "a"}], "step 1: unknown field 'key'; did you mean 'keys'"),
        ([{"who": 1, "call": "get", "keys": "e"}], "known: a, b, c, d"),
        ([{"who": 1, "call": "rollback", "how": "async"}], "takes no `how`"),
        ([{"who": 1, "call": "lose"}], "needs `how`: decision"),
        ([{"who": 1, "call": "put", "keys": "ab"}], "`keys` must be 'a', 'b'"),
        ([COMMIT | {"keys": "a"}], "takes no `keys`"),
        ([COMMIT | {"who": 5}], "`who` must be from 1 to 4"),
        ([{"who": 1, "call": "get", "keys": "a", "how": "stale"}], "`who` must be 0"),
        ([COMMIT, COMMIT], "transaction 1 has ended"),
        ([COMMIT, {"who": 0, "call": "old-locks", "keys": "a"}], "before all other steps"),
        ([{"who": 1, "call": "repeat", "how": "lock"}], "must end first"),
        ([{"who": 1, "call": "fair-lock", "keys": "a"}], "`pessimistic`"),
        ([{"who": 1, "call": "scan", "keys": "a"}, COMMIT | {"how": "pipelined"}], "neither locks nor scans"),
    ],
)
def test_a_mistake_in_a_step_is_named(tmp_path, capsys, steps, words):
    (tmp_path / "program.json").write_text(json.dumps({"steps": steps}))
    assert guarded(lambda: invoke(["fuzz", str(tmp_path / "program.json")])) == 2
    assert words in " ".join(capsys.readouterr().err.split())


def test_a_misspelt_field_of_the_program_is_named(tmp_path, capsys):
    (tmp_path / "program.json").write_text(json.dumps({"steps": [COMMIT], "pesimistic": [1]}))
    assert guarded(lambda: invoke(["fuzz", str(tmp_path / "program.json")])) == 2
    assert "did you mean 'pessimistic'" in " ".join(capsys.readouterr().err.split())
