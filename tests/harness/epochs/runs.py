"""Simulated runs with short epochs, whose store may lie."""

from quorumquake.harness.check.stored_run import write_spec
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.history.epoch_folder import all_entries
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of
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


class Run:
    def __init__(self, out, workload="bank", saboteur=None, **options):
        self.saboteur = saboteur = saboteur or Listener()
        plan = plan_run(make_spec(workload, **CALM | options))
        if plan.spec.simulated:
            store = plan.cluster.store
            plan.cluster.store = lambda name: SabotagedStore(store(name), saboteur)
        self.folder = RunFolder.create(out, workload, "run")
        write_spec(self.folder, plan.spec, plan.cluster)
        self.recorded = record_run(plan, self.folder, saboteur)
        check, interrupted = check_of(plan.spec), self.recorded.interrupted
        self.results, self.history = check_run(check, self.folder, interrupted=interrupted, reuse=True)

    def entries(self):
        return list(all_entries(self.folder))

    def verdicts(self):
        return {verdict.checker: verdict.valid for verdict in self.results.verdicts if verdict.valid is not True}
