"""A lab on the stand-in on three hosts, under the guards of a hosts file."""

import pytest

import quorumquake as qq
from quorumquake.harness.history.run_folder import open_entries
from tests.support.docker.shell import Shell
from tests.support.hosts.fixtures import drafted_file, verified_kinds

pytestmark = pytest.mark.usefixtures("built_client_go", "as_user")


def test_no_order_overrides_a_guard_and_the_end_heals(bed, standin_binaries, standin_images, tmp_path, monkeypatch):
    (tmp_path / "private").mkdir(0o700)
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path / "private"))
    monkeypatch.chdir(tmp_path)
    url, shell, file = bed.add_tikv(standin_binaries), Shell(tmp_path, standin_images), tmp_path / "hosts.toml"
    file.write_text(drafted_file(shell, url))
    options = {"cluster": url, "hosts": str(file), "nemesis": "partition,pause", "payments": 5, "seed": 1}

    with qq.lab(workload_options={"regions": 2}, **options) as lab:
        for fault, said in [
            ({"kind": "kill", "on": "kv1"}, "kill is not available"),
            ({"kind": "pause", "on": "kv1", "for_": "6m"}, "at most 300 s"),
            ({"kind": "pause", "on": ["kv1", "kv2"]}, "majority"),
        ]:
            with pytest.raises(qq.UsageError, match=said):
                lab.inject(**fault, confirmed=True)
        with lab.fault("pause", on="kv1"), pytest.raises(qq.UsageError, match="never overlap"):
            lab.inject("partition", on=["kv2", "pd2"])
        lab.inject("partition", on=["kv2", "pd2"])
        assert "DROP" in bed.sh(2, "iptables-save")

    assert lab.finished.results.anomaly_names() == []
    assert verified_kinds(lab.finished.folder) == {"partition", "pause"}
    assert open_entries(lab.finished.folder.journal) == []
    assert "DROP" not in bed.sh(2, "iptables-save")
