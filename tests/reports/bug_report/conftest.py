import shutil

import pytest

from quorumquake.harness.history.run_folder import RunFolder
from tests.support.relabelled_runs import invalid_run_on_users_cluster


@pytest.fixture(scope="session")
def copy_of_invalid_run(tmp_path_factory):
    """Call it with a path; get a copy of a run that is recorded once."""
    recorded = invalid_run_on_users_cluster(tmp_path_factory.mktemp("run")).folder
    return lambda path: RunFolder(shutil.copytree(recorded.path, path))
