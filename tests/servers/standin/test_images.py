"""The stand-in's images: one static binary each, which is reused if it exists."""

import subprocess

import pytest

from tests.support.standin.fixtures import IMAGES

pytestmark = pytest.mark.long


def test_images_start_like_those_of_a_release_and_are_cached(docker_engine, standin_images, standin_binaries):
    pd, tikv, tag = standin_images
    made = [docker_engine.images.get(f"{name}:{tag}") for name in (pd, tikv)]
    assert [image.attrs["Config"]["Entrypoint"] for image in made] == [["/pd-server"], ["/tikv-server"]]
    assert all(image.attrs["Config"]["Labels"]["quorumquake.standin.binary"] for image in made)

    subprocess.run([IMAGES, standin_binaries], check=True)
    assert [docker_engine.images.get(f"{name}:{tag}").id for name in (pd, tikv)] == [image.id for image in made]


def test_an_unknown_option_is_one_clear_error(docker_engine, standin_images):
    from docker.errors import ContainerError

    _, tikv, tag = standin_images
    with pytest.raises(ContainerError, match="nonsense"):
        docker_engine.containers.run(f"{tikv}:{tag}", ["--nonsense"], remove=True, network_mode="none")


@pytest.mark.parametrize(("tag", "version"), [("v1", "4.0.15"), ("v2", "4.0.16"), ("v2-mistake", "4.0.16")])
def test_the_tags_report_their_versions(docker_engine, standin_images, tag, version):
    for image in standin_images[:2]:
        said = docker_engine.containers.run(f"{image}:{tag}", ["-V"], remove=True, network_mode="none").decode()
        assert said.partition("Release Version:")[2].split()[0].removeprefix("v") == version
