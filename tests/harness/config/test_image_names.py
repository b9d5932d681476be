"""The name of an image and its tag are separate options, and a mix-up is refused with the right spelling."""

import pytest

from quorumquake.harness.config.options import RUN, SERVERS
from quorumquake.harness.core.errors import UsageError

OPTIONS = RUN | SERVERS


@pytest.mark.parametrize(
    ("option", "value", "hint"),
    [
        ("kv-image", "pingcap/tikv:real", "--kv-image pingcap/tikv --version real"),
        ("pd-image", "localhost:5000/pd:v1", "--pd-image localhost:5000/pd --version v1"),
        ("kv-image", "tikv:", "--kv-image tikv --version"),
        ("kv-image", "tikv@sha256:0123abcd", "digest"),
        ("kv-image", "", "name of an image"),
        ("version", "pingcap/tikv:v8.5.4", "--kv-image pingcap/tikv --version v8.5.4"),
        ("version", "pingcap/pd:v8.5.4", "--pd-image pingcap/pd --version v8.5.4"),
        ("upgrade-to", "pingcap/tikv:v8.5.4", "--upgrade-to v8.5.4"),
        ("version", "", "tag of an image"),
    ],
)
def test_a_mix_up_is_refused(option, value, hint):
    with pytest.raises(UsageError, match=hint):
        OPTIONS[option].read(value)


@pytest.mark.parametrize(
    ("option", "value"),
    [("kv-image", "localhost:5000/tikv"), ("version", "v9.0.0-beta.1"), ("version", "my_build"), ("upgrade-to", "")],
)
def test_what_docker_takes_stays(option, value):
    assert OPTIONS[option].read(value) == value
