"""The command line with the images of the stand-in."""

import pytest

from tests.cluster.docker.shell import Shell


@pytest.fixture
def shell(tmp_path, docker_engine, standin_images):
    shell = Shell(tmp_path, standin_images)
    yield shell
    for process in shell.processes:  # left by a failed test
        process.kill()
        process.communicate()
    for name in shell.clusters():
        left = shell.run("cluster", "down", name)
        assert left.returncode == 0, left.stderr
