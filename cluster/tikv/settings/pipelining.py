"""Whether a run can commit in TiKV's pipelined way, in which a transaction writes its locks before it commits."""

from typing import Final

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError

PIPELINED: Final = "pipelined"


def check_options(spec: RunSpec, usual_locks: str) -> None:
    """Raise a UsageError if the run asks for pipelined commits, and its other options or its workload exclude them."""
    if spec.commit != PIPELINED:
        return
    if not spec.cluster_choice.real_tikv:
        raise UsageError("--commit pipelined needs a real TiKV: use --cluster docker or --cluster pd://HOST:PORT")
    if spec.locks not in (None, "optimistic"):
        raise UsageError("--commit pipelined is only for optimistic transactions; use --locks optimistic")
    if usual_locks == "pessimistic" and not spec.locks:
        raise UsageError(f"--commit pipelined is only for optimistic transactions, and {spec.workload} uses others")
