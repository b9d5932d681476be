"""A namespace on the node with the stand-in in it, and a user who has only the rights that `new k8s` writes."""

import contextlib
import json
import subprocess
import sys

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.run_folder import RunFolder
from tests.support.forked import quorumquake
from tests.support.hosts.bed import wait_for
from tests.support.kubernetes.node import IMAGE, ROOT, USER, Node
from tests.support.kubernetes.tikv import namespace, tikv_cluster
from tests.support.outside_reasons import RETRIES, require_outside_reason, trouble_without_faults, warn_of_retry


@pytest.fixture(scope="module")
def node(tmp_path_factory, standin_binaries):
    with Node(tmp_path_factory.mktemp("node"), standin_binaries) as made:
        yield made


@pytest.fixture
def site(node, standin_binaries, tmp_path):
    made = Site(node, standin_binaries, tmp_path)
    yield made
    made.close()


class Site:
    """The cluster is called basic."""

    def __init__(self, node, binaries, folder):
        self.node, self.folder, self._binaries = node, folder, binaries
        self.space = folder.name.lower().replace("_", "-")[-40:].strip("-")
        self._processes = []
        node.create(namespace(self.space))

    def kubectl(self, *words):
        return self.node.kubectl("--namespace", self.space, *words)

    def pods(self):
        return self.node.pods(self.space)

    def grant(self, nemesis="all"):
        (self.folder / f"quorumquake-{self.space}.yaml").unlink(missing_ok=True)
        assert not quorumquake("new", "k8s", self.space, "--nemesis", nemesis, cwd=self.folder).returncode
        self.kubectl("apply", "-f", self.folder / f"quorumquake-{self.space}.yaml")
        if "starter" not in self.kubectl("get", "rolebindings"):
            self.kubectl("create", "rolebinding", "starter", "--role", "quorumquake-starter", "--user", USER)

    def deploy(self, **options):
        """Start the cluster, and wait until its regions have all their replicas."""
        self.node.create(*tikv_cluster(self._binaries, self.space, "basic", **options))
        self.grant()
        wait_for(lambda: self._is_complete(options.get("tls")), 300)

    def _is_complete(self, tls):
        files = "--cacert ca.crt --cert tls.crt --key tls.key https" if tls else "http"
        ask = f"cd /var/lib/pd-tls; curl -sm 5 {files}://localhost:2379/pd/api/v1/regions"
        with contextlib.suppress(AssertionError, ValueError, LookupError, TypeError):
            regions = json.loads(self.kubectl("exec", "basic-pd-0", "-c", "pd", "--", "sh", "-c", ask))["regions"]
            return regions and all(len(each["peers"]) == 3 and not each.get("pending_peers") for each in regions)
        return False

    def start(self, *words):
        """Start a run. All its output goes to ``output``."""
        command = [*self.node.as_user(USER), f"PYTHONPATH={ROOT}", sys.executable, "-m", "quorumquake", "run"]
        command += [] if "--scenario" in words else ["bank"]
        command += ["--cluster", f"k8s://{self.space}/basic", "--image", IMAGE, "--rate", "30", "--concurrency", "4"]
        with (self.folder / "output").open("w") as output:
            self._processes.append(subprocess.Popen([*command, *words], cwd=self.folder, stdout=output, stderr=output))
        return self._processes[-1]

    @property
    def output(self):
        return (self.folder / "output").read_text()

    def wait_for_output(self, words):
        def is_there():
            has_ended = self._processes[-1].poll() is not None
            assert words in self.output or not has_ended, self.output
            return words in self.output

        wait_for(is_there, 400)

    def run(self, *words):
        return self.start(*words).wait(900)

    def run_with_retries(self, *words):
        """As ``Shell.run_with_retries``. On a busy machine, PD may also be without a leader when a run begins."""
        for _ in range(RETRIES):
            code = self.run(*words)
            is_refused = "PD does not answer" in self.output or "is degraded" in self.output
            if code == ExitCode.UNKNOWN:
                require_outside_reason(self.newest(), self.output)
            elif code == ExitCode.ENVIRONMENT and is_refused and (reason := trouble_without_faults(self._pd_logs())):
                warn_of_retry(reason, self.output)
            else:
                return code
        return self.run(*words)

    def _pd_logs(self):
        """A run that is refused leaves no folder, so the evidence is in the pods."""
        names = [name for name in self.pods() if name.startswith("basic-pd-")]
        return "\n".join(self.kubectl("logs", name, "-c", "pd") for name in names)

    def newest(self):
        return RunFolder.open(self.folder / "runs" / "latest")

    def close(self):
        for process in self._processes:
            process.kill()
            process.wait()
        self.kubectl("delete", "statefulsets,jobs,pods", "--all", "--grace-period=1", "--wait=false")
