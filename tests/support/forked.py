"""Runs the command line in a process of its own, forked from one that has imported the libraries already.

A new interpreter needs seconds for these imports. Tests of how a process starts and ends use ``subprocess`` instead.
"""

import gc
import multiprocessing
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from quorumquake.harness.campaigns import processes
from quorumquake.harness.cli import main
from quorumquake.harness.workers import pool

_SERVER = multiprocessing.get_context("forkserver")
_SERVER.set_forkserver_preload([
    "pytest",  # each process imports the main module
    "pandas",
    "matplotlib.figure",
    "matplotlib.backends.backend_svg",
    "networkx",
    "scipy.sparse.csgraph",
    "quorumquake.harness.cli.parser",
    "quorumquake.harness.cli.commands",
    "quorumquake.cluster.tikv_in_docker.cluster",
    "tests.support.compiled_templates",
])


def quorumquake(*words, cwd=".", timeout=600, prepare=None, **environment):
    """Return what ``subprocess.run`` would, with the output as text.

    The process calls ``prepare`` first, see ``paces.py``. ``environment`` adds variables.
    """
    words = list(map(str, words))
    with tempfile.TemporaryDirectory() as folder:
        out, err = Path(folder, "out"), Path(folder, "err")
        arguments = (words, Path(cwd).resolve(), os.environ | environment, prepare, out, err)
        process = _SERVER.Process(target=_run, args=arguments)
        process.start()
        try:
            process.join(timeout)
            if process.exitcode is None:
                raise subprocess.TimeoutExpired(words, timeout)
            return subprocess.CompletedProcess(words, process.exitcode, out.read_text(), err.read_text())
        finally:
            process.kill()
            process.join()
            process.close()


def _run(words, cwd, environment, prepare, *streams):
    gc.freeze()  # a collection would copy the memory of the server
    os.chdir(cwd)
    os.environ.clear()
    os.environ.update(environment)
    sys.path[:0] = filter(None, environment.get("PYTHONPATH", "").split(os.pathsep))
    for number, path in enumerate(streams, 1):
        with path.open("wb") as file:
            os.dup2(file.fileno(), number)
    processes.usable_cores = pool.usable_cores = lambda: 1  # as in tests/conftest.py
    if prepare:
        prepare()
    sys.argv = ["quorumquake", *words]
    sys.exit(main())
