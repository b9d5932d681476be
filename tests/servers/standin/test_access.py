"""TLS and keyspaces with the real PD and the stand-in's store."""

import asyncio
import json
import shutil
from dataclasses import asdict, replace
from pathlib import Path

import pytest

import quorumquake as qq
from quorumquake.cluster.tikv import access_check
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.cluster.tikv.pd.readiness import split_at
from quorumquake.harness.cli.doctor.cluster import try_cluster
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.stored_keys import encode_key
from quorumquake.harness.history.history import History
from tests.servers.standin.test_feed_client import find_no_feed, with_store
from tests.support.beds import RUST
from tests.support.forked import quorumquake
from tests.support.needs import need_go, need_rust
from tests.support.standin.certificates import Authority
from tests.support.standin.processes import StandIn

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("access")]


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr(access_check, "TIMEOUT_S", 20)


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(scope="module")
def access(authority):
    return replace(authority.issue("client"), keyspace="pay")


@pytest.fixture(scope="module")
def secure(standin_binaries, authority, tmp_path_factory):
    """A cluster with TLS and API version 2. Its certificate is not for 127.0.0.1, where the proxy listens."""
    folder = tmp_path_factory.mktemp("secure")
    servers = replace(authority.issue("server", "localhost"), keyspace="pay")
    cluster = StandIn(standin_binaries, folder, 1, servers, "localhost")
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()
        shutil.rmtree(folder, ignore_errors=True)


def doctor(url, access):
    return try_cluster({"cluster": url, **asdict(access)})


def test_the_bank_runs_through_the_proxy_and_leaves_no_key(secure, access, tmp_path):
    key = shutil.copy(access.key, tmp_path / "moved.key")
    words = ["--cluster", secure.url, *replace(access, key=str(key)).words(), "--nemesis", "connection-cut"]
    load = ["--time-limit", "6", "--nemesis-interval", "2", "--rate", "30", "--concurrency", "4", "--seed", "1"]
    ran = quorumquake("run", "bank", *words, *load, "--out", str(tmp_path), "--format", "json")
    assert ran.returncode in {0, 3}, ran.stderr  # on a busy machine, so short a run may show too little
    folder = Path(json.loads(ran.stdout)["run"])
    assert any(op.type == "ok" and op.f == "read" for op in History.load(folder).ops())
    secret = Path(key).read_bytes().splitlines()[2]
    assert [file for file in folder.rglob("*") if file.is_file() and secret in file.read_bytes()] == []

    Path(key).unlink()
    assert quorumquake("check", str(folder)).returncode == ran.returncode
    replayed = quorumquake("replay", str(folder))
    assert (replayed.returncode, f"cannot read --key {key}" in replayed.stderr) == (2, True)
    assert "is not the private key" in quorumquake("replay", str(folder), "--key", access.cert).stderr


@pytest.mark.parametrize(
    ("client", "need"), [("client-go", need_go), pytest.param("client-rust", need_rust, marks=RUST)]
)
def test_our_drivers_keep_the_contract(secure, access, client, need):
    need()
    words = ["--cluster", secure.url, *access.words(), "--without", "raw-get,raw-put"]  # the stand-in has no raw keys
    done = quorumquake("test-driver", "--client", client, *words, timeout=1800)  # it may build
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_subscription_reaches_the_store(secure, access):
    with_store(secure, find_no_feed, access)


def test_each_mistake_has_its_sentence(secure, access, authority, tmp_path):
    stranger = Authority(tmp_path / "other").issue("stranger")
    mistakes = {
        "expects TLS, but the connection was in plain text": PLAIN,
        f"is not signed by the CA in {stranger.cacert}": replace(access, cacert=stranger.cacert),
        "demands a certificate of the client": Access(access.cacert),
        "old.crt, which has expired": authority.issue("old", years=(2020, 2021)),
        "does not trust the CA that signed": replace(stranger, cacert=access.cacert),
        "uses API version 2: name a keyspace with --keyspace": replace(access, keyspace=""),
        "has no keyspace nope": replace(access, keyspace="nope"),
    }
    for sentence, wrong in mistakes.items():
        works, text = doctor(secure.url, wrong)
        assert not works
        assert sentence in text
    assert "is not for 127.0.0.1" in doctor(secure.url.replace("localhost", "127.0.0.1"), access)[1]
    assert doctor(secure.url, access) == (True, "client-go has read a key by TLS, in the keyspace pay")


def test_a_run_without_the_keyspace_is_refused_before_it_splits_a_region(secure, access, tmp_path):
    def ask(question):
        async def main():
            api = PdApi([secure.pd_address], 20, access)
            try:
                return await question(api)
            finally:
                await api.close()

        return asyncio.run(main())

    file = tmp_path / "hosts.toml"
    file.write_text(f'cluster-id = {ask(PdApi.cluster_id)}\n[faults.idle]\nstart = ":"\nverify = ":"\n')
    words = ["--cluster", secure.url, *replace(access, keyspace="").words(), "--hosts", str(file), "--nemesis", "idle"]
    ran = quorumquake("run", "bank", *words, "--out", str(tmp_path))
    assert (ran.returncode, "uses API version 2" in " ".join(ran.stderr.split())) == (4, True), ran.stderr
    assert [region.start for region in ask(PdApi.regions) if b"qq/" in region.start] == []


def test_a_plain_cluster_says_what_to_omit(standin, access, tmp_path):
    ran = quorumquake("run", "bank", "--cluster", standin.url, "--keyspace", "DEFAULT", "--out", str(tmp_path))
    assert ran.returncode == 4
    assert "omit --keyspace" in " ".join(ran.stderr.split())
    assert "does not use TLS: omit --cacert" in doctor(standin.url, access)[1]


def test_keyspaces_are_apart_and_pd_gets_their_prefix(secure, access):
    async def main():
        files = {"cacert": access.cacert, "cert": access.cert, "key": access.key}
        ours, other = (qq.connect(secure.url, **files, keyspace=name) for name in ("pay", "DEFAULT"))
        api = PdApi([secure.pd_address], 20, access)
        try:
            first, second = await ours.begin("optimistic"), await ours.begin("optimistic")
            for txn in (first, second):
                assert await txn.get(b"apart") is None
                await txn.put(b"apart", b"1")
            await first.commit()
            with pytest.raises(qq.WriteConflict, match="has written apart"):
                await second.commit()
            assert [await (await each.begin("optimistic")).get(b"apart") for each in (ours, other)] == [b"1", None]
            assert await api.safe_point() == 0
            await split_at(api, [b"m"])
            return await api.region_of(b"n")
        finally:
            await asyncio.gather(api.close(), ours.stores.close(), other.stores.close())

    assert asyncio.run(main()).start == encode_key(b"x\x00\x00\x01m")


def test_a_store_with_the_certificate_of_another_is_named(secure, access, authority):
    """The last test, because it leaves the store so."""
    settings = secure.folder / "tikv.toml"
    authority.issue("elsewhere")
    settings.write_text(settings.read_text().replace("/server.", "/elsewhere."))
    secure.stores[0].kill()
    secure.stores[0].start()

    async def check_until_it_listens():
        async with asyncio.timeout(90):
            while True:
                await access_check.check_access([secure.pd_address], access)
                await asyncio.sleep(0.3)

    with pytest.raises(EnvironmentFailure, match=r"the certificate of the store at localhost:\d+ is not for localhost"):
        asyncio.run(check_until_it_listens())
