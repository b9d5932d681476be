"""The result of ``shrink`` where it reduces findings to SQL, its files, and its document."""

import contextlib
import shlex
from pathlib import Path
from typing import Annotated, Final

import msgspec

from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.core.text import count
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.run_folder import RunFolder, write_whole
from quorumquake.reports.document.model import Block, Code, Command, Document, Note, Paragraph, Section
from quorumquake.reports.shrink.result import ENOUGH_FAILURES, FRESH_RUNS

SCRIPTS: Final = "scripts.json"
_PLAYER: Final = Path(__file__).with_name("play.sh")
_CLIENT: Final = "mysql -h HOST -P 4000 -u root EMPTY_DATABASE"
_WHY_NOT: Final = " It may need a fault or a race."
_ON_SCREEN: Final = 40  # lines of a script


class ShrunkScript(msgspec.Struct):
    """The shortest SQL that has shown a finding.

    Attributes:
        finding: the id of a known bug, or else the name of the anomaly.
        lines: empty if the finding did not come back.
        trials: the number of replays that served to select it.
        fresh: the number of replays after that, of which ``failed_fresh`` had the finding.
    """

    finding: Annotated[str, msgspec.Meta(pattern=r"^\w[\w-]{0,60}\Z")]  # it names a file
    lines: list[str] = []
    trials: int = 0
    fresh: int = 0
    failed_fresh: int = 0

    @property
    def statements(self) -> int:
        """The number of its statements."""
        return sum(not line.startswith("--") for line in self.lines)

    @property
    def frequency(self) -> str:
        """A predicate on how often it had the finding."""
        if not self.fresh:
            return "showed the anomaly once, and had no fresh replay"
        return f"showed the anomaly in {self.failed_fresh} of {count(self.fresh, 'fresh replay')}"

    def command(self, folder: Path) -> str:
        """Return the command that runs its file in a folder with plain clients."""
        return shlex.join(["bash", str(folder / _PLAYER.name), str(folder / f"{self.finding}.sql"), _CLIENT])


class ShrunkScripts(msgspec.Struct, frozen=True):
    """The content of ``scripts.json``."""

    scripts: list[ShrunkScript]
    exit_code: ExitCode
    schema_version: int = 1

    def of(self, anomaly: Anomaly) -> ShrunkScript | None:
        """Return the script with the finding of an anomaly, if there is one."""
        known = anomaly.recognised
        name = known.id if known and known.relation == "matches" else anomaly.about.kind or anomaly.name
        return next((script for script in self.scripts if script.lines and script.finding == name), None)

    def files(self) -> dict[str, str]:
        """Return the text of each script, and of the program that runs them, by the name of its file."""
        texts = {f"{script.finding}.sql": "\n".join([*script.lines, ""]) for script in self.scripts if script.lines}
        return texts | {_PLAYER.name: _PLAYER.read_text(encoding="utf-8")} if texts else {}


def save_scripts(result: ShrunkScripts, folder: RunFolder, source: RunFolder) -> None:
    """Save a result in the folder of its search, and for ``bug-report`` in that of the run."""
    folder.write_json(folder.path / SCRIPTS, result)
    for name, text in result.files().items():
        write_whole(folder.path / name, text.encode())
    if result.files():
        with contextlib.suppress(EnvironmentFailure):  # the original run may be read-only
            folder.write_json(source.path / SCRIPTS, result)


def scripts_document(result: ShrunkScripts, folder: Path, source: Path) -> Document:
    """Return each script, and how often it had its finding."""
    shown = [script for script in result.scripts if script.lines]
    blocks: list[Block] = [
        Note("not shrunk", f"{script.finding}, in {count(script.trials, 'replay')}.{_WHY_NOT * bool(script.trials)}")
        for script in result.scripts
        if not script.lines
    ]
    for script in shown:
        doubt = f" That does not confirm it, which takes {ENOUGH_FAILURES} of {FRESH_RUNS}."
        words = f"A script of {count(script.statements, 'statement')} {script.frequency}."
        parts = [
            Paragraph(words + doubt * (script.failed_fresh < ENOUGH_FAILURES)),
            Code(script.lines if len(script.lines) <= _ON_SCREEN else ()),
            Command("repeat", script.command(folder)),
        ]
        blocks.append(Section(script.finding, parts))
    blocks.append(Command("hand over", command_text("bug-report", source) if shown else ""))
    return Document(
        f"{len(shown)} of {count(len(result.scripts), 'finding')} came back as SQL", result.exit_code, blocks
    )
