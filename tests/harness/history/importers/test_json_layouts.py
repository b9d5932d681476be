"""Generated histories give the same columns in every layout of JSON, whether read at once or object by object."""

import itertools
import json
import random

import pytest

from quorumquake.checkers.kinds import KINDS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers import json_file
from quorumquake.harness.history.source import Source
from tests.harness.history.histories import assert_same
from tests.harness.history.importers import json_histories
from tests.support import properties

LAYOUTS = {
    "lines": lambda entries: "".join(json.dumps(entry) + "\n" for entry in entries),
    "lines of Windows": lambda entries: "".join(json.dumps(entry) + "\r\n" for entry in entries),
    "blank lines": lambda entries: "\n\n".join(map(json.dumps, entries)),
    "no separator": lambda entries: "".join(map(json.dumps, entries)),
    "array": json.dumps,
    "indented array": lambda entries: json.dumps(entries, indent=2),
    "leading commas": lambda entries: "[ " + "\n, ".join(map(json.dumps, entries)) + "\n]",
}


def load(content: bytes, kind: str) -> History:
    return History.load(Source.of(content, "some.json"), KINDS[kind].encoder())


@pytest.mark.long
@pytest.mark.parametrize("further_fields", [{}, {"host": "a, b"}])
@pytest.mark.parametrize(("layout", "kind"), list(zip(LAYOUTS, itertools.cycle(json_histories.KINDS))))
def test_a_sound_file_is_decoded_at_once_in_every_layout(kind, layout, further_fields, monkeypatch):
    entries = [entry | further_fields for entry in json_histories.entries(random.Random(1), kind, 30)]
    expected = load(LAYOUTS["lines"](entries).encode(), kind)
    monkeypatch.setattr(json_file, "_BLOCK", 1000)
    with monkeypatch.context() as patch:
        patch.delattr(json_file, "_parse")  # it decodes a single object
        content = LAYOUTS[layout](entries).encode()
        blocks = list(json_file.JsonFile().records(Source.of(content, "some.json")))
    assert len(blocks) > 1
    assert_same(load(content, kind), expected)


def outcome(content: bytes, kind: str):
    try:
        history = load(content, kind)
    except UsageError as error:
        return str(error)
    return list(history.ops()), history.warnings


@pytest.mark.long
def test_a_broken_file_has_the_same_outcome_object_by_object(monkeypatch):
    refused = 0
    seeds = range(100 * properties.SEEDS)
    for seed in seeds:
        rng = random.Random(seed)
        kind = rng.choice(list(json_histories.KINDS))
        lines = json_histories.lines(rng, kind, rng.randrange(2, 30))
        if seed % 2:
            lines = ["[" + lines[0], *("," + line for line in lines[1:]), "]\n"]
        content = json_histories.broken(rng, lines)
        at_once = outcome(content, kind)
        with monkeypatch.context() as patch:
            patch.setattr(json_file, "decode_lines", lambda *_: None)
            patch.setattr(json_file, "decode_spans", lambda *_: None)
            assert outcome(content, kind) == at_once, content
        refused += isinstance(at_once, str)
    assert 0 < refused < len(seeds)
