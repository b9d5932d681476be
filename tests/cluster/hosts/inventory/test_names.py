"""Servers that advertise names which only their own network knows. One TLS server plays PD and a store."""

import asyncio
import contextlib
import json
import socket
import ssl
from dataclasses import asdict
from pathlib import Path

import pytest

from quorumquake.cluster.tikv import access_check
from quorumquake.cluster.tikv.status import meter
from quorumquake.harness.cli.doctor.cluster import try_cluster
from quorumquake.harness.config.options import ACCESS
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.run.plan import make_spec, plan_run
from tests.support.standin.certificates import Authority

METRICS = (Path(__file__).parents[3] / "cluster/tikv/status/metrics/deep.txt").read_text()


@pytest.fixture(autouse=True)
def unknown_names(monkeypatch):
    look_up = socket.getaddrinfo

    def only_addresses(host, port, *_, **__):
        return look_up(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)

    monkeypatch.setattr(socket, "getaddrinfo", only_addresses)
    monkeypatch.setattr(access_check, "TIMEOUT_S", 60)
    monkeypatch.setattr(meter, "READ_S", 60)


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"))


@contextlib.asynccontextmanager
async def serving(files):
    async def serve(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
            if writer.get_extra_info("ssl_object").selected_alpn_protocol() == "h2":
                return  # the examination of the certificate
            path = (await reader.readuntil(b"\r\n\r\n")).split()[1]
            store = {"id": 1, "address": f"tikv1:{port}", "status_address": f"tikv1:{port}", "state_name": "Up"}
            member = dict.fromkeys(("client_urls", "peer_urls"), (f"https://pd:{port}",))
            answer = json.dumps({"stores": [{"store": store}], "members": [member], "max-replicas": 3})
            writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + (METRICS if path == b"/metrics" else answer).encode())

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.cert, files.key)
    context.set_alpn_protocols(["http/1.1", "h2"])
    async with await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context) as server:
        port = server.sockets[0].getsockname()[1]
        yield port


def cluster_at(url, port, folder, **options):
    node = '[nodes.{0}]\nrole = "{1}"\naddress = "127.0.0.1"\nports = [{2}]\nreach = "docker:"\ncontainer = "{0}"\n'
    nodes = (node.format(*each) + f'advertised = "{each[0]}"\n' for each in (("pd", "pd", 1), ("tikv1", "tikv", port)))
    (folder / "hosts.toml").write_text("".join(nodes))
    return plan_run(make_spec("bank", cluster=url, hosts=str(folder / "hosts.toml"), nemesis="none", **options)).cluster


def tls(authority):
    return {name: value for name, value in asdict(authority.issue("client")).items() if name in ACCESS and value}


@pytest.mark.parametrize("pd", ["127.0.0.1", "pd"])
def test_the_metrics_are_read_at_the_address_in_the_file(authority, tmp_path, pd):
    async def main():
        async with serving(authority.issue("server", pd, "tikv1")) as port:
            cluster = cluster_at(f"pd://{pd}:{port}", port, tmp_path, **tls(authority))
            async with contextlib.AsyncExitStack() as stack:
                stack.push_async_callback(cluster.stop)
                stack.push_async_callback(cluster.meter.close)
                await cluster.meter.begin()
                return await cluster.meter.read()

    assert asyncio.run(main()).not_measured() == []


def test_the_certificate_of_a_store_must_have_its_name_and_not_its_address(authority, tmp_path):
    async def main():
        async with serving(authority.issue("server", "127.0.0.1")) as port:
            cluster = cluster_at(f"pd://127.0.0.1:{port}", port, tmp_path, **tls(authority))
            await cluster.start(())

    with pytest.raises(EnvironmentFailure, match=r"the certificate of the store at tikv1:\d+ is not for tikv1"):
        asyncio.run(main())


def test_doctor_without_a_file_says_which_name_is_unknown(authority):
    async def main():
        async with serving(authority.issue("server", "127.0.0.1")) as port:
            return await asyncio.to_thread(try_cluster, {"cluster": f"pd://127.0.0.1:{port}", **tls(authority)})

    assert "the name pd," in asyncio.run(main())[1]


def test_tikv_client_cannot_use_the_addresses(tmp_path):
    with pytest.raises(UsageError, match=r"of pd.*--client client-go"):
        cluster_at("pd://127.0.0.1:1", 2, tmp_path, client="tikv-client")
