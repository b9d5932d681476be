"""``quorumquake qualify``, and a gate file with the table ``[qualify]``."""

import contextlib
import dataclasses
import secrets
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final, override

from msgspec.structs import replace

from quorumquake.harness.campaigns.announcements import tested_words
from quorumquake.harness.campaigns.processes import is_stopping
from quorumquake.harness.campaigns.suite import Outputs, Suite, run_suite
from quorumquake.harness.config.command_options import QUALIFY
from quorumquake.harness.config.deployment import Deployment
from quorumquake.harness.config.given_options import read_file
from quorumquake.harness.config.option_types import DURATION
from quorumquake.harness.config.options import RUN
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode, UsageError, worst_code
from quorumquake.harness.core.text import printable
from quorumquake.harness.gate.command import ATTEMPTS, all_options
from quorumquake.harness.gate.file import GateFile
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.qualify.agenda import Agenda
from quorumquake.harness.qualify.file import SHIPPED, lacking_in, read_further
from quorumquake.harness.qualify.result import qualification
from quorumquake.harness.qualify.steps import Planner, rows_in
from quorumquake.harness.run.servers import with_topology_read
from quorumquake.harness.system import machine_clock
from quorumquake.reports.campaigns.suite import SuiteResult
from quorumquake.reports.document.publish import try_writing, write_files
from quorumquake.reports.qualify.result import minutes
from quorumquake.reports.qualify.views import qualification_document
from quorumquake.reports.terminal.console import as_json, say, show

_FILE: Final = "qualification"  # with the suffixes .html, .md and .json
_LABELLED: Final = ("guarantee", "rows", "past bug")  # the names of their steps do not say what they are


def qualify(
    gate: GateFile,
    typed: Mapping[str, Any],
    junit: Path | None,
    *,
    file: Path | None = None,
    markdown: Path | None = None,
    config: Path | None = None,
    resume: Path | None = None,
    dry_run: bool = False,
) -> ExitCode:
    """Carry out a gate with ``[qualify]``, and write its page. ``file`` is the user's gate file, if there is one.

    Raises:
        UsageError: an option or a key is wrong.
        EnvironmentFailure: this machine cannot run a required step.
    """
    began, shared = machine_clock.monotonic(), read_file(config)

    def plan() -> Suite:
        with UsageError.at(file) if file else contextlib.nullcontext():
            options = with_topology_read(all_options(gate, typed, shared))
            if "cluster" not in options:
                raise UsageError('nothing names a cluster: add cluster = "docker" below the line [options]')
            stamp = f"{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}-{secrets.token_hex(2)}"
            folder = resume or Path(options.get("out", RUN["out"].default), "qualify", stamp)
            folder = folder.parent / folder.readlink() if folder.is_symlink() else folder
            budget_s = DURATION.read(gate.budget or QUALIFY["budget"].default, "budget")
            steps = Planner(file or SHIPPED, gate, options | {"out": str(folder)}).steps()
        agenda = Agenda(steps, folder, budget_s, began, resumes=resume is not None)
        return _Qualification(
            tested=tested_words(agenda.main.specs),
            parts=[agenda],
            plans=agenda.main.plans,
            attempts=ATTEMPTS,
            agenda=agenda,
            topology=options.get("topology"),
            present=read_further(gate).present,
            lacking=lacking_in(gate),
        )

    return run_suite(plan, typed, junit, markdown, dry_run=dry_run)


@dataclasses.dataclass(kw_only=True)
class _Qualification(Suite):
    """A suite whose result is the decision. For its attributes see ``qualification``."""

    agenda: Agenda
    topology: Deployment | None
    present: str
    lacking: Sequence[str]

    @override
    def open(self) -> None:
        super().open()
        say(self._outlook())
        say(f"recording to {self.agenda.folder}; --resume continues it after an interruption")

    @override
    def show_plan(self, output_format: str) -> ExitCode:
        agenda, entries = self.agenda, list[dict[str, Any]]()
        left_s = agenda.budget_s - agenda.ending_s
        for step in (done.step for done in agenda.done):
            seconds = agenda.expected_s(step)
            fits = not step.why_not and seconds <= left_s
            left_s -= seconds if fits else 0
            entry = {"topic": step.topic, "name": step.name, "title": step.title, "is_required": step.is_required}
            entries.append(entry | {"seconds": round(seconds), "fits": fits, "why_not": step.why_not})
        if output_format == "json":
            show(as_json(entries))
            return ExitCode.VALID
        show(f"{'minutes':>7}  {'':<9} step")
        for entry in entries:
            place = "required" if entry["is_required"] else "fits" if entry["fits"] else "no time"
            name = entry["name"] if entry["topic"] not in _LABELLED else f"{entry['topic']}: {entry['name']}"
            if entry["why_not"]:
                show(printable(f"{'-':>7}  {'cannot':<9} {name}: {entry['why_not']}", 200))
            else:
                show(printable(f"{entry['seconds'] / 60:7.1f}  {place:<9} {name}", 200))
        show(self._outlook())
        return ExitCode.VALID

    def _outlook(self) -> str:
        """Say how long the steps will take, and warn if the required ones cannot pass."""
        agenda, steps = self.agenda, [done.step for done in self.agenda.done]
        required = [step for step in steps if step.is_required]
        needed_s, all_s = (agenda.ending_s + sum(map(agenda.expected_s, own)) for own in (required, steps))
        needs = f"the required steps take about {minutes(needed_s)}, and all {len(steps)} about {minutes(all_s)}"
        lines = [f"the budget is {minutes(agenda.budget_s)}; {needs}"]
        if needed_s > agenda.budget_s:
            lines.append("warning: the budget is too short for the required steps, so expect not enough evidence")
        for name, why in rows_in([plan for step in required for plan in step.plans]).items():
            edit = command_text("new", "qualification")
            lines += (
                [f"warning: the required row {name} cannot run: {why}; `{edit}` writes a plan to edit"] if why else []
            )
        return "\n".join(lines)

    @override
    def publish(self, result: SuiteResult, outputs: Outputs) -> ExitCode:
        decided = qualification(self.agenda, self.topology, self.present, self.lacking)
        if is_stopping():  # also if the required steps have passed
            decided = replace(decided, code=worst_code([decided.code, ExitCode.INTERRUPTED]))
        path = self.agenda.folder / _FILE
        document = qualification_document(decided, str(path.with_suffix(".html")))
        if decided.more_s:
            say(f"to go on, repeat the command with --resume {self.agenda.folder} --budget {minutes(decided.more_s)}")
        code = write_files(dataclasses.replace(document, cases=()), markdown=path.with_suffix(".md"))
        code = try_writing(lambda: RunFolder.write_json(path.with_suffix(".json"), decided), code)
        return worst_code([code, outputs.publish(document, decided, path.with_suffix(".html"))])
