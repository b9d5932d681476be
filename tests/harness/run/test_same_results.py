"""``results.json`` of a seed stays the same, apart from its timings: users compare it, and match its explanations.

If a change is meant to alter it, compare the two files before you change a digest here.
"""

import hashlib
import re

import msgspec
import pytest

KNOWN = """
[[known]]
anomaly = "lost-update"
text = "version * of account * was written by"
link = "https://github.com/tikv/tikv/issues/1"
until = 2999-01-01
"""
BUG = {"bug": "skip-write-conflict"}
RUNS = {
    "valid": ({"nemesis": "kill"}, "fa09fc34a51e545c"),
    "invalid": (BUG, "56955d485b0b5580"),
    "known": ({**BUG, "known": "known.toml"}, "cfb7135c1645b568"),
    "deep": ({"deep": True, "nemesis": "none"}, "451776dce86e4a5e"),
    "long": ({"epoch_size": 100, "nemesis": "kill"}, "09656ae6b3b4db85"),
    "long and known": ({**BUG, "epoch_size": 100, "known": "known.toml"}, "ad40aad4cae4c91e"),
}


@pytest.mark.long
@pytest.mark.parametrize("name", RUNS)
def test_the_results_have_their_digest(judged, tmp_path, monkeypatch, name):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "known.toml").write_text(KNOWN)
    options, digest = RUNS[name]
    results, _ = judged(seed=1, time_limit=8, rate=40, **options)
    text = re.sub(rb'"took_s":[^,}]+', b"", msgspec.json.encode(results))
    assert hashlib.sha256(text).hexdigest()[:16] == digest
