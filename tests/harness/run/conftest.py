from tests.harness.run.planning import machine_for_plans, runs_here  # noqa: F401 (fixtures)
