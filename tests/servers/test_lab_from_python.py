"""``quorumquake.lab`` on servers that run already, and so with client processes."""

import pytest

import quorumquake as qq
from tests.conftest import checkers_pass
from tests.support.labs import until


def test_a_lab_names_pd_and_has_no_fault_without_a_hosts_file(standin, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))
    with qq.lab("bank", cluster=standin.url, rate=20, out=tmp_path) as lab:
        assert [address.removeprefix("http://") for address in lab.pd] == [standin.pd_address]
        with pytest.raises(qq.UsageError, match="not available"):
            lab.inject("kill", on="stores")
        until(lambda: lab.view().totals.get("ok", 0) > 100)
    assert checkers_pass(lab.finished.results)
