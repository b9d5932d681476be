"""``doctor`` on the client libraries of TiKV: which are built, and which this machine can build."""

from collections.abc import Iterator
from typing import Final

from quorumquake.harness.cli.doctor.diagnosis import Diagnosis
from quorumquake.harness.core.errors import EnvironmentFailure


def _tikv_client() -> Iterator[Diagnosis]:
    from quorumquake.cluster.tikv.clients.client_py import install  # noqa: PLC0415

    try:
        python = install.find_python()
    except EnvironmentFailure as failure:
        yield Diagnosis("tikv-client", "missing", str(failure))
        return
    how = "" if install.library_folder().exists() else "; pip will download it for the first run"
    yield Diagnosis("tikv-client", "ok", f"{install.VERSION}: {python} runs it, without TLS and keyspaces{how}")


def _client_go() -> Iterator[Diagnosis]:
    from quorumquake.cluster.tikv.clients.client_go import build  # noqa: PLC0415

    version = build.client_version()
    if build.is_built():
        yield Diagnosis("client-go", "ok", f"{version}: --cluster docker and --cluster pd://HOST:PORT can be used")
        return
    try:
        go = build.find_go()
    except EnvironmentFailure as failure:
        yield Diagnosis("client-go", "missing", str(failure))
        return
    if build.lacks_modules(go):
        how = f"{go} will download its modules and build it for the first run on a real cluster"
        yield Diagnosis("client-go", "missing", f"{version}: {how}; without a Go proxy, install a wheel that has it")
    else:
        yield Diagnosis("client-go", "ok", f"{version}: {go} will build it for the first run on a real cluster")


def _client_rust() -> Iterator[Diagnosis]:
    from quorumquake.cluster.tikv.clients.client_rust import build  # noqa: PLC0415

    try:
        how = "" if build.is_built() else f"; {build.find_cargo()} will download and build it for the first run"
    except EnvironmentFailure as failure:
        yield Diagnosis("client-rust", "missing", str(failure))
    else:
        yield Diagnosis("client-rust", "ok", f"{build.client_version()}: --client client-rust can be used{how}")


CLIENTS: Final = (_client_go, _client_rust, _tikv_client)
