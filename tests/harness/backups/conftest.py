from tests.harness.run.planning import machine_for_plans  # noqa: F401 (a fixture)
