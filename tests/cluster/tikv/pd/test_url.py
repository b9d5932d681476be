"""URLs of clusters: ``pd://HOST:PORT``."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.tikv.pd.url import parse_pd_url
from quorumquake.harness.core.errors import ExitCode, UsageError


def test_valid_addresses_keep_their_order():
    addresses = ("pd-2.example:65535", "127.0.0.1:1", "[::1]:2379", "a:2379")
    assert parse_pd_url("pd://" + ",".join(addresses)) == addresses


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("http://127.0.0.1:2379", "not the URL"),
        ("pd://", "no address"),
        ("pd://127.0.0.1", "no port"),
        ("pd://[::1]", "no port"),
        ("pd://127.0.0.1:0", "not a port"),
        ("pd://127.0.0.1:65536", "not a port"),
        ("pd://127.0.0.1:٢٣", "not a port"),
        ("pd://127.0.0.1: 2379", "not a port"),
        ("pd:// a:2379", "not a host"),
        ("pd://::1:2379", "not a host"),
        ("pd://[::g]:2379", "not a host"),
        ("pd://[fe80::1%eth0]:2379", "not a host"),
        ("pd://1.2.3.256:2379", "not a host"),
        ("pd://root@127.0.0.1:2379", "a user"),
        ("pd://127.0.0.1:2379/", "a path"),
        ("pd://127.0.0.1:2379?tls=1", "a query"),
        ("pd://127.0.0.1:2379#x", "a fragment"),
        ("pd://a:1,", "an empty address"),
        ("pd://a:1,A:01", "twice"),
    ],
)
def test_a_malformed_url_gives_one_message(url, message):
    with pytest.raises(UsageError, match=message) as raised:
        parse_pd_url(url)
    assert raised.value.code == ExitCode.USAGE
    assert "\n" not in str(raised.value)
    assert "pd://HOST:PORT" in str(raised.value)


@given(st.one_of(st.text(), st.text().map("pd://".__add__)))
def test_any_text_is_parsed_or_refused(text):
    try:
        addresses = parse_pd_url(text)
    except UsageError:
        return
    for address in addresses:
        host, _, port = address.rpartition(":")
        assert host
        assert 0 < int(port) < 65_536
    assert parse_pd_url("pd://" + ",".join(addresses)) == addresses
