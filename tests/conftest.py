"""Whole runs for tests: recorded and judged as on the command line, without the report. And clusters to run them on."""

import gc
import os
import shutil
import signal
import socket

import pytest
from docker.transport.unixconn import UnixHTTPConnection

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.cluster.linux.clock.tracer import Tracer
from quorumquake.cluster.tikv.clients.library import CLIENT_GO
from quorumquake.harness.campaigns import processes, suite_runner
from quorumquake.harness.campaigns.workers import ThisThread
from quorumquake.harness.check.stored_run import write_spec
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run import asked
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge_run
from quorumquake.harness.system.signals import STOPPING
from quorumquake.harness.workers import pool
from quorumquake.reports.figures.plots import NO_FIGURES

pytest_plugins = [
    "tests.support.beds",
    "tests.support.labs",
    "tests.support.needs",
    "tests.support.nonsense",
    "tests.support.properties",
    "tests.support.standin.fixtures",
    "tests.support.sql.fixtures",
    "tests.support.hosts.fixtures",
    "tests.support.virtual_clock",
]

# Background jobs ignore SIGINT, and under nohup SIGHUP. The programs that the tests interrupt would inherit this.
signal.signal(signal.SIGINT, signal.default_int_handler)
signal.signal(signal.SIGHUP, signal.SIG_DFL)
gc.set_threshold(10_000)  # new objects between two collections; most of them are freed without one
os.environ["QUORUMQUAKE_NO_CROWDING_WATCH"] = "1"  # tests crowd each other, and their planted stalls must still count
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # in each process that a test starts, idle threads would spin


def _connect_or_close(connection):
    """Connect as the library of Docker does, which leaves its socket open if there is no engine.

    The garbage collector would report that in some later test.
    """
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.settimeout(connection.timeout)
    try:
        connection.sock.connect(connection.unix_socket)
    except OSError:
        connection.close()
        raise


UnixHTTPConnection.connect = _connect_or_close

SERVERS = {"docker_engine", "standin_binaries", "fake_cluster", "shared_lab"}
# Libraries leave a socket open if a server ends at the wrong moment. The last lines of pytest list that.
LISTS_LEAKS = pytest.mark.filterwarnings("always::pytest.PytestUnraisableExceptionWarning")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Mark the tests with real servers. They mostly wait, so ``make test-long`` runs several at a time."""
    for item in items:
        if SERVERS.intersection(item.fixturenames) or item.get_closest_marker("testbed"):
            item.add_marker(pytest.mark.servers)
        if item.get_closest_marker("servers"):
            item.add_marker(pytest.mark.long)
            item.add_marker(LISTS_LEAKS)


def pytest_collection_finish():
    """Keep the garbage collector away from the thousands of tests and modules, which slow down each collection."""
    gc.collect()
    gc.freeze()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    """Draw figures only for marked tests and the pages of labs, because they take a third of a short run."""
    draws = item.nodeid.startswith(("tests/reports/lab/", "tests/reports/live/")) or item.get_closest_marker("figures")
    os.environ[NO_FIGURES] = "" if draws else "1"


@pytest.fixture(scope="session", autouse=True)
def _own_receipts(tmp_path_factory):
    """Keep the receipts of the tests' runs out of the user's state folder."""
    os.environ["XDG_STATE_HOME"] = str(tmp_path_factory.mktemp("state"))


@pytest.fixture(autouse=True)
def _any_machine(request, monkeypatch):
    """A test without servers only plans runs on real clusters, and gets the same plans on every machine.

    It finds no Docker engine, and assumes client-go. Only tests/cluster/linux really tries to change a clock.
    """
    if not request.node.get_closest_marker("servers"):
        monkeypatch.setenv("DOCKER_HOST", "unix:///nonexistent")
        monkeypatch.setattr(asked, "default_library", lambda: CLIENT_GO)
        if not request.node.nodeid.startswith("tests/cluster/linux/"):
            monkeypatch.setattr(Tracer, "try_out", lambda _: None)


@pytest.fixture(autouse=True)
def _one_worker(monkeypatch):
    """Give a command with many runs one worker: each needs seconds for its imports, and other tests use the cores.

    A command in a new interpreter still has a worker for each core, as in test_interruptions.py.
    """
    for module in (processes, pool):
        monkeypatch.setattr(module, "usable_cores", lambda: 1)


@pytest.fixture(autouse=True)
def _left_behind(request):
    """Restore the handlers that a command with many runs replaces until the end of its program.

    Also collect the garbage of a test with servers, so that no later test gets the blame for its open sockets.
    """
    before = {number: signal.getsignal(number) for number in STOPPING}
    yield
    signal.set_wakeup_fd(-1)
    for number, handler in before.items():
        signal.signal(number, handler)
    if request.node.get_closest_marker("servers"):
        gc.collect()


@pytest.fixture
def runs_here(monkeypatch):
    """Carry out the runs of a gate or of ``--repeat`` in this process."""
    monkeypatch.setattr(suite_runner, "workers_of", lambda *_: [ThisThread()])


def unlisted_checkers(results):
    """The anomalies and checkers of a run that the table of anomalies does not have together."""
    reported = {(name, verdict.checker) for verdict in results.verdicts for name in verdict.counts if name in ANOMALIES}
    return {(name, checker) for name, checker in reported if checker not in ANOMALIES[name].checkers.split(", ")}


def checkers_pass(results):
    """Whether all but `coverage` say valid. The slower the machine, the more operations a real fault interrupts."""
    return {verdict.valid for verdict in results.verdicts if verdict.checker != "coverage"} == {True}


@pytest.fixture
def assumed_engine(monkeypatch):
    """Let a test plan runs in Docker, on a machine without an engine too."""
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    with without_engine(lambda _: None):
        yield


@pytest.fixture
def judged(tmp_path):
    """Call with options of ``quorumquake run``, or a schedule of your own; get the results and the history."""

    def run(schedule=None, workload="bank", **options):
        spec = make_spec(workload, **options)
        plan = plan_run(spec)
        plan.schedule = schedule or plan.schedule
        folder = RunFolder.create(tmp_path, plan.workload.name, f"seed{spec.seed}")
        write_spec(folder, plan.spec, plan.cluster)
        recorded = record_run(plan, folder)
        assert recorded.failure is None
        assert not recorded.interrupted
        results, history = judge_run(folder)
        shutil.rmtree(folder.path)  # 200 of them would fill a small disk; the open history stays readable
        if plan.workload.name != "levels":  # its checkers have the names of its reads
            assert unlisted_checkers(results) == set()
        return results, history

    return run
