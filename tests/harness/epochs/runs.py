"""Simulated runs with short epochs, whose store may lie."""

from contextlib import nullcontext
from functools import partial
from unittest import mock

from quorumquake.harness.check import background
from quorumquake.harness.check.stored_run import write_spec
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.epochs import feature
from quorumquake.harness.feature import names_of
from quorumquake.harness.history.epoch_folder import all_entries
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of
from quorumquake.harness.system import machine_clock
from tests.workloads.saboteurs import SabotagedStore, Saboteur

CALM = {"nemesis": "none", "time_limit": 5, "epoch_size": 60, "seed": 1}


class Listener(Saboteur):
    """Keeps what the run says, and knows the current epoch."""

    def __init__(self):
        super().__init__()
        self.said = []
        self.epoch = 0

    def say(self, sentence):
        self.said.append(sentence)

    def observe(self, op):
        self.is_active = True
        if op.f != "set-up":
            self.epoch = max(self.epoch, op.epoch)


class ChecksHere(background.BackgroundChecks):
    """Checks the epochs in this process. ``ends_at_s`` says when a check ends, unless the run waits for it."""

    def __init__(self, folder, features, ends_at_s):
        super().__init__(folder, features)
        self._check = partial(background._do, folder, names_of(features.catalogue))
        self._ends_at_s = ends_at_s
        self.begun_at_s = []
        self.backlogs = []  # after each new job

    def submit(self, job, on_outcome):
        super().submit(job, on_outcome)
        self.backlogs.append(len(self))

    def _begin(self):
        self.begun_at_s.append(machine_clock.monotonic())

    def poll(self, timeout_s=0):
        if self and (timeout_s or machine_clock.monotonic() >= self._ends_at_s(self.begun_at_s[-1])):
            self._end(self._check(self._jobs[0][0]))


class Run:
    """A run that is recorded and judged. Only on a real cluster do its checks have a process of their own."""

    def __init__(self, out, workload="bank", saboteur=None, check_ends_at_s=lambda begun_s: begun_s, **options):
        def checks_here(folder, features):
            self.checks = ChecksHere(folder, features, check_ends_at_s)
            return self.checks

        self.saboteur = saboteur = saboteur or Listener()
        plan = plan_run(make_spec(workload, **CALM | options))
        if plan.spec.simulated:
            store = plan.cluster.store
            plan.cluster.store = lambda name: SabotagedStore(store(name), saboteur)
        self.folder = RunFolder.create(out, workload, "run")
        write_spec(self.folder, plan.spec, plan.cluster)
        with mock.patch.object(feature, "BackgroundChecks", checks_here) if plan.spec.simulated else nullcontext():
            self.recorded = record_run(plan, self.folder, saboteur)
        check, interrupted = check_of(plan.spec), self.recorded.interrupted
        self.results, self.history = check_run(check, self.folder, interrupted=interrupted, reuse=True)

    def entries(self):
        return list(all_entries(self.folder))

    def verdicts(self):
        return {verdict.checker: verdict.valid for verdict in self.results.verdicts if verdict.valid is not True}
