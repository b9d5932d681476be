"""An image like that of helper.Dockerfile, made of the programs of this machine, so that tests need no registry."""

import io
import re
import subprocess
import tarfile
from pathlib import Path

from quorumquake.cluster.hosts.docker.engine import Engine
from tests.support.needs import missing, need_program

IMAGE = "quorumquake-test/helper:1"
_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
_PROGRAMS = "sh bash env timeout sleep cat date grep curl ip tc iptables iptables-save iptables-restore python3"
_UNUSED = {"test", "site-packages", "dist-packages", "lib2to3", "distutils", "ensurepip", "pydoc_data", "unittest"}


def ensure_local_image(engine: Engine) -> str:
    """Give the engine the image unless it has it; return its name, for ``QUORUMQUAKE_HELPER_IMAGE``."""
    if not engine.api.images(IMAGE):
        repository, tag = IMAGE.split(":")
        engine.api.import_image_from_data(_archive(), repository=repository, tag=tag, changes=[f"ENV PATH={_PATH}"])
    return IMAGE


def _archive() -> bytes:
    programs = {f"/usr/bin/{name}": need_program(name, path=_PATH) for name in _PROGRAMS.split()}
    ask = [programs["/usr/bin/python3"], "-I", "-c", "import os; print(os.path.dirname(os.__file__))"]
    python = Path(subprocess.run(ask, capture_output=True, text=True, check=True).stdout.strip())
    modules = [each for each in python.rglob("*") if each.suffix in (".py", ".pyc", ".so")]
    modules = [each for each in modules if _UNUSED.isdisjoint(each.parts) and "config-" not in str(each)]
    matches = list(Path("/usr/lib").glob("*/xtables/*.so")) or missing("the extensions of iptables: install iptables")
    linked = [*programs.values(), *(each for each in (*modules, *matches) if each.suffix == ".so")]
    libraries = re.findall(r"(/\S+) \(0x", subprocess.run(["ldd", *linked], capture_output=True, text=True).stdout)  # noqa: PLW1510
    files = programs | {str(each): str(each) for each in (*modules, *matches, *libraries)}
    files |= {f"/bin/{name}": programs[f"/usr/bin/{name}"] for name in ("sh", "bash")}
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", dereference=True) as archive:
        for folder in sorted({parent for name in files for parent in Path(name).parents[:-1]}):
            archive.add("/usr", str(folder).lstrip("/"), recursive=False)  # a rootless engine would make it unreadable
        for name, source in files.items():
            archive.add(source, name.lstrip("/"))
    return buffer.getvalue()
