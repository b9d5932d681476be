"""The one reader of versions."""

import pytest

from quorumquake.harness.system.version_numbers import parse_version, version_numbers


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("v8.5.10", ((8, 5, 10), "", True)),
        ("8.5", ((8, 5, 0), "", False)),
        ("v8.5.4-my_fix", ((8, 5, 4), "my_fix", True)),
        ("9.0.0-beta.2+build-7", ((9, 0, 0), "beta.2", True)),
        ("8.5.4+build-7", ((8, 5, 4), "", True)),
        *((text, None) for text in ("", "nightly", "20260101", "20260101-ab12", "8.5.4.1", "pr-8.5.4")),
    ],
)
def test_a_tag_is_a_version_only_as_a_whole(text, expected):
    assert parse_version(text) == expected


def test_the_first_version_within_a_text_counts():
    texts = ["go1.26rc1", "1.85.0-nightly (ab12 2026-01-01)", "PostgreSQL 18", "TiDB None"]
    assert list(map(version_numbers, texts)) == [(1, 26), (1, 85, 0), (18,), ()]
