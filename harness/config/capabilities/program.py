"""The user's own program: three commands that run before, beside and after the faults."""

from dataclasses import dataclass
from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.option_table import TIKV, check_option, load_option
from quorumquake.harness.config.option_types import COMMAND, DURATION, FLAG


@dataclass(frozen=True, kw_only=True)
class ProgramOptions(OptionGroup):
    """The commands, each a line for ``sh``. A stored run has only placeholders for them."""

    prepare: str = load_option(
        "", COMMAND, "Your shell command that prepares its data before the faults.", needs=TIKV, off=""
    )
    load: str = load_option(
        "", COMMAND, "Your shell command that runs beside the workload until the healing.", needs=TIKV, off=""
    )
    restart_load: bool = load_option(
        False, FLAG, "Start --load again if it ends early; otherwise the run is unknown.", needs=TIKV, off=False
    )
    verify: str = check_option(
        "", COMMAND, "Your shell command that must succeed before the faults and after the healing.", needs=TIKV, off=""
    )
    command_timeout_s: float | None = check_option(
        None, DURATION, "Time limit for --prepare, and for each --verify. [default: 10m]", needs=TIKV, off=None
    )


DECLARATION: Final = Declaration(
    options=ProgramOptions,
    features=("harness.program.feature:OwnProgram",),
    sections=("reports.program.section:program_sections",),
)
