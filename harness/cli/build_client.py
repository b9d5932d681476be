"""``build-client``: prepares a client library before the first run needs it, so that CI can cache the result."""

from quorumquake.cluster.tikv.clients.client_rust import build as rust_build
from quorumquake.cluster.tikv.clients.library import CLIENT_RUST, prepare_library
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.system.go_program import cache_folder
from quorumquake.reports.terminal.console import as_json, say, show


def build_client(client: str, output_format: str) -> ExitCode:
    """Build or download a client library unless it is there, and print its path. Raises EnvironmentFailure."""
    path = prepare_library(client, say)
    if client == CLIENT_RUST:  # its runs need client-go too, for their set-up
        path = rust_build.build_program(say)
    folder = cache_folder(client).parent
    cache = str(folder) if path.is_relative_to(folder) else None
    if output_format == "json":
        show(as_json({"client": client, "path": str(path), "cache": cache}))
    else:
        say(f"{client} is ready; " + (f"to keep it, cache {cache}" if cache else "the installed wheel contains it"))
        show(str(path))
    return ExitCode.VALID
