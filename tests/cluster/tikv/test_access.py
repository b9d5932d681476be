"""Certificates and keyspaces: what is refused before a run, without a cluster."""

import asyncio
import contextlib
import socket
import ssl
import subprocess
import threading
from pathlib import Path

import pytest

import quorumquake as qq
from quorumquake.cluster.tikv import access_check
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from tests.support.standin.certificates import Authority

URL = "pd://127.0.0.1:1"  # never connected to


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    made = Authority(tmp_path_factory.mktemp("ca"))
    made.issue("me")
    lock = ["openssl", "pkey", "-in", "me.key", "-out", "locked.key", "-aes128", "-passout", "pass:secret"]
    subprocess.run(lock, cwd=made.folder, check=True)
    return made


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ("--cacert ca.crt --cert me.crt", "--cert and --key go together"),
        ("--cert me.crt --key me.key", "--cert and --key need --cacert"),
        ("--cacert me.key", "--cacert me.key contains no certificate"),
        ("--cacert ca.crt --cert me.key --key me.crt", "--cert me.key contains no certificate"),
        ("--cacert ca.crt --cert me.crt --key ca.key", "--key ca.key is not the private key of --cert me.crt"),
        ("--cacert ca.crt --cert me.crt --key locked.key", "--key locked.key has a password"),
        ("--cacert gone.crt", "--cacert must be the path of an existing file"),
        ("--cacert ca.crt --client tikv-client", "tikv-client can use neither TLS nor keyspaces"),
        ("--keyspace pay --client tikv-client", "tikv-client can use neither TLS nor keyspaces"),
    ],
)
def test_wrong_options_are_refused(words, sentence, authority, monkeypatch):
    monkeypatch.chdir(authority.folder)
    with pytest.raises(UsageError, match=sentence):
        invoke(["run", "bank", "--dry-run", "--cluster", URL, "--client", "client-go", *words.split()])


@pytest.mark.parametrize("command", ["gate gate.toml", f"guarantees --cluster {URL} --client tikv-client"])
def test_commands_with_many_runs_refuse_before_the_first(command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    options = f"[options]\ncluster = '{URL}'\nclient = 'tikv-client'\n"
    Path("gate.toml").write_text(f"workloads = ['bank']\nnemesis = ['none']\n{options}")
    with pytest.raises(UsageError, match="neither TLS nor keyspaces"):
        invoke([*command.split(), "--keyspace", "pay"])


def test_an_application_with_tikv_client_is_refused():
    with pytest.raises(UsageError, match="neither TLS nor keyspaces"):
        qq.connect(URL, "tikv-client", keyspace="pay")


def test_a_key_in_place_of_its_path_is_not_repeated(authority):
    content = (authority.folder / "me.key").read_text() + "A" * 2000  # as long as a key of RSA
    files = {"cacert": authority.cacert, "cert": authority.folder / "me.crt", "key": content}
    with pytest.raises(UsageError, match=r"^key must be the path of an existing file$"):
        qq.make_spec("bank", cluster=URL, **files)
    with pytest.raises(UsageError, match=r"^--key must be the path of a file, not its content$"):
        qq.connect(URL, "client-go", **files)


@contextlib.contextmanager
def serving(files):
    """Yield the address of a server that only shakes hands."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.cert, files.key)

    def serve():
        for _ in range(2):  # the request to PD's API, and the examination
            with contextlib.suppress(OSError), listener.accept()[0] as connection:
                context.wrap_socket(connection, server_side=True).close()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"


@pytest.mark.parametrize(("years", "sentence"), [((2020, 2021), "has expired"), ((2098, 2099), "is not valid yet")])
def test_the_dates_of_a_servers_certificate_are_named(years, sentence, authority, monkeypatch):
    monkeypatch.setattr(access_check, "TIMEOUT_S", 60)
    with serving(authority.issue("pd", "127.0.0.1", years=years)) as address:
        checking = access_check.check_access([address], authority.issue("client"))
        with pytest.raises(EnvironmentFailure, match=f"the certificate of PD at {address}.* {sentence}"):
            asyncio.run(checking)
