"""Stores whose debug information fits on no machine, and a server that the kernel kills."""

import asyncio
import contextlib
import io
import json
import secrets
import struct
import subprocess
import tarfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from quorumquake.cluster.hosts.docker import debug_images
from quorumquake.cluster.hosts.docker.debug_images import (
    DERIVED_FROM,
    ensure_derived_image,
    inflated_size,
    remove_unused_images,
)
from quorumquake.cluster.hosts.docker.engine import CLUSTER, NODE, PART, SERVER_PART, Engine
from quorumquake.cluster.hosts.docker.events import find_events
from quorumquake.cluster.hosts.exits import ExitFinder, OrderedStops
from quorumquake.cluster.hosts.host import ServerProfile
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from tests.support.docker.shell import QUICK, SMALLEST, cleaning
from tests.support.needs import need_program

pytestmark = cleaning  # `cluster clean` removes derived images

HUGE = 10**14  # bytes
PROGRAM = "/tikv-server"
GREEDY = "#include <stdlib.h>\nint main(void) { for (;;) *(volatile char *) malloc(4000) = 1; }"


@pytest.fixture
def engine(docker_engine):
    with contextlib.closing(Engine()) as engine:
        yield engine


@pytest.fixture
def image_of(engine, tmp_path):
    """Make an image whose /tikv-server links to a program, to which it adds a section that claims to be huge."""
    repository = f"quorumquake-test/debug-{secrets.token_hex(3)}"

    def make(program, tag):
        (tmp_path / "section").write_bytes(b"ZLIB" + struct.pack(">Q", HUGE) + repository.encode())
        add = f"--add-section=.zdebug_info={tmp_path}/section"
        subprocess.run([need_program("objcopy", "binutils"), add, program, tmp_path / "padded"], check=True)
        link = tarfile.TarInfo(PROGRAM[1:])
        link.type, link.linkname = tarfile.SYMTYPE, "bin/server"
        with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w") as archive:
            archive.add(tmp_path / "padded", link.linkname)
            archive.addfile(link)
        engine.api.import_image_from_data(buffer.getvalue(), repository, tag, changes=["ENV GOMAXPROCS=1"])
        return f"{repository}:{tag}"

    yield make
    for image in engine.api.images(repository):
        derived = engine.api.images(filters={"label": f"{DERIVED_FROM}={image['Id']}"})
        for each in (*derived, image):
            with contextlib.suppress(OSError):
                engine.api.remove_image(each["Id"], force=True)


@pytest.fixture
def greedy(image_of, tmp_path):
    """An image whose program allocates without end."""
    compile_ = [need_program("gcc"), "-static", "-x", "c", "-o", tmp_path / "greedy", "-"]
    subprocess.run(compile_, input=GREEDY, text=True, check=True)
    return image_of(tmp_path / "greedy", "greedy")


def test_an_image_is_derived_at_once_by_two_and_removed_when_unused(engine, greedy, monkeypatch):
    api = engine.api
    ours = partial(api.images, filters={"label": f"{DERIVED_FROM}={api.inspect_image(greedy)['Id']}"})
    assert inflated_size(engine, greedy, PROGRAM) == HUGE
    with pytest.raises(EnvironmentFailure, match="/absent"):
        inflated_size(engine, greedy, "/absent")
    with ThreadPoolExecutor() as pool:
        (derived,) = set(pool.map(lambda _: ensure_derived_image(engine, greedy, PROGRAM), range(2)))
    assert inflated_size(engine, derived, PROGRAM) == 0

    with monkeypatch.context() as patch:
        patch.setattr(debug_images, "_copy_of", None)  # later starts copy nothing
        assert (inflated_size(engine, greedy, PROGRAM), ensure_derived_image(engine, greedy, PROGRAM)) == (
            HUGE,
            derived,
        )

    container = api.create_container(derived)["Id"]
    try:
        remove_unused_images(engine)
        assert [each["RepoTags"] for each in ours()] == [[derived]]
        api.commit(container, *(users := f"{greedy}-of-a-user").split(":"))
    finally:
        api.remove_container(container)
    remove_unused_images(engine)
    api.remove_image(users, noprune=True)  # it is still there, although it has inherited the label
    assert derived in remove_unused_images(engine)
    assert (ours(), len(api.images(greedy))) == ([], 1)


def test_a_server_that_the_kernel_kills_is_named(engine, greedy):
    api = engine.api
    cluster = f"oom-{secrets.token_hex(3)}"
    finder = ExitFinder(partial(find_events, engine, cluster), OrderedStops(), ServerProfile())
    container = api.create_container(
        greedy,
        entrypoint=[PROGRAM],
        labels={CLUSTER: cluster, NODE: "kv1", PART: SERVER_PART},
        host_config=api.create_host_config(mem_limit="64m", memswap_limit="64m", network_mode="none"),
    )["Id"]
    try:
        api.start(container)
        api.wait(container)
    finally:
        api.remove_container(container, force=True)
    asyncio.run(finder.look())
    (ended,) = finder.found(0)
    assert (ended.cause, "kv1 was killed by the kernel for lack of memory" in ended.describe()) == ("other", True)


def test_a_run_uses_a_derived_image_and_names_the_original(image_of, shell, engine, standin_binaries):
    image = image_of(standin_binaries / "tikv-server", "dev")
    servers = (*shell.images, "--kv-image", image.removesuffix(":dev"))
    run = ("run", "bank", "--cluster", "docker", *servers, *SMALLEST, "--kv", "1", "--nemesis", "none")

    refused = shell.run(*run, "--debug-info", "keep")
    assert (refused.returncode, "--debug-info drop" in " ".join(refused.stderr.split())) == (ExitCode.ENVIRONMENT, True)

    done = shell.run_with_retries(*run, "--time-limit", "2")
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    assert done.stderr.count(f"{image} without debug information") == 1
    described = json.loads(shell.newest().spec.read_text())["description"]
    assert (described["images"]["kv"], described["kv_image_id"]) == (image, engine.api.inspect_image(image)["Id"])
    files = [each for each in shell.newest().path.rglob("*") if each.is_file()]
    assert not [each for each in files if debug_images.REPOSITORY.encode() in each.read_bytes()]

    # A kept cluster derives the image again, and so does another process for a store that joins or is upgraded.
    assert remove_unused_images(engine)
    name = f"debug-{secrets.token_hex(3)}"
    up = shell.run("cluster", "up", "--name", name, *servers, *QUICK, "--pd", "1", "--kv", "1")
    assert up.returncode == ExitCode.VALID, up.stderr
    newer = image_of(standin_binaries / "pd-server", "newer")
    cluster = DockerCluster.existing(name)

    async def change():
        await cluster.add_host("kv2")
        await cluster.add_host("kv3")
        await cluster.hosts["kv3"].replace(newer)
        await cluster.close()

    asyncio.run(change())
    for node, original in {"kv1": image, "kv2": image, "kv3": newer}.items():
        labels = engine.api.inspect_container(f"qq-{name}-{node}")["Config"]["Labels"]
        assert (labels[DERIVED_FROM], cluster.hosts[node].image) == (engine.api.inspect_image(original)["Id"], original)
