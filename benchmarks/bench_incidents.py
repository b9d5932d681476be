"""How often the first incident of a run with a planted bug is of a kind that ``bug_classes.toml`` lists for the bug.

    python benchmarks/bench_incidents.py [FIRST_SEED [LAST_SEED [BUG ...]]]        (default: seed 101, all bugs)

The goal is 90 % of the runs that have an anomaly. Measure on seeds with which the diagnosis was not developed.
"""

import sys
import time
import tomllib
from pathlib import Path

from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.stored import check_of
from quorumquake.harness.shrink.simulated import simulate_and_judge

CLASSES = tomllib.loads(Path(__file__).with_name("bug_classes.toml").read_text())


def main(first: str = "101", last: str = "", *names: str) -> None:
    hits = []
    print(f"{'bug':<28}{'seed':>5}  {'first incident':<26}{'fits':<6}{'check s':>8}{'incidents s':>13}")
    for name in names or BUGS:
        for seed in range(int(first), int(last or first) + 1):
            spec = make_spec(BUGS[name].workload, bug=name, seed=seed, **BUGS[name].options)
            results, history = simulate_and_judge(spec)
            if results.valid is not False:
                continue
            started = time.process_time()
            results = check_of(spec).diagnose(results, history)
            took = time.process_time() - started
            if not results.incidents:
                sys.exit(f"{name} with seed {seed} has no incident: {results.warnings}")
            kind = results.incidents[0].kind
            hits.append(kind in CLASSES[name])
            fits = "yes" if hits[-1] else "no"
            print(f"{name:<28}{seed:>5}  {kind:<26}{fits:<6}{results.took_s:>8.2f}{took:>13.2f}", flush=True)
    print(f"{sum(hits)} of {len(hits)} runs with an anomaly; the goal is 90 %")


if __name__ == "__main__":
    main(*sys.argv[1:])
