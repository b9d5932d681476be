"""Finds the searches of ``fuzz --against`` that belong to a comparison of two releases."""

from collections.abc import Iterable, Sequence
from pathlib import Path

from quorumquake.harness.campaigns.tally import read_tally
from quorumquake.harness.config.options import SERVERS, RunSpec
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.fuzz.tally import FuzzTally, read_result
from quorumquake.harness.history.run_folder import FUZZ_RESULT
from quorumquake.harness.stored.searches import TALLY
from quorumquake.reports.compare.lockstep import LockstepSearches, merge_searches
from quorumquake.reports.fuzz.result import FuzzResult


def read_lockstep(
    paths: Iterable[Path], a: Sequence[RunSpec], b: Sequence[RunSpec], known: Sequence[KnownAnomaly] | None
) -> tuple[LockstepSearches | None, list[str]]:
    """Return the searches below ``paths`` that tested B against A, and a note on each search of other builds.

    Raises:
        UsageError: a result is damaged.
    """
    files = (file for path in paths for name in (FUZZ_RESULT, TALLY) for file in path.resolve().rglob(name))
    folders = sorted(
        {file.parent for file in files if file.parent.parent.name == "fuzz"}, key=lambda folder: folder.name
    )
    fitting, notes = [], []
    for result in filter(lambda search: search.against, map(read_result, folders)):
        old, new = _builds_of(result)
        if old in _builds_in(a) and new in _builds_in(b):
            fitting.append(_with_known(result, known))
        else:
            notes.append(f"The search {result.folder} is left out: it tested {new} against {old}, not B against A.")
    return merge_searches(fitting) if fitting else None, notes


def _builds_in(specs: Sequence[RunSpec]) -> set[str]:
    return {f"{spec.docker.kv_image}:{spec.docker.version}" for spec in specs if spec.docker}


def _builds_of(result: FuzzResult) -> tuple[str, str]:
    """Return the build of ``--against`` and the tested build, each as IMAGE:TAG."""
    following = dict(zip(result.cluster_options, result.cluster_options[1:], strict=False))
    image, tag = (following.get(f"--{name}", SERVERS[name].default) for name in ("kv-image", "version"))
    return result.against if ":" in result.against else f"{image}:{result.against}", f"{image}:{tag}"


def _with_known(result: FuzzResult, known: Sequence[KnownAnomaly] | None) -> FuzzResult:
    """Judge a search again, with the ``known`` anomalies accepted too."""
    if known and result.exit_code in (ExitCode.VALID, ExitCode.ANOMALY):
        folder = Path(result.folder)
        client_ended = (folder / TALLY).exists() and read_tally(folder, FuzzTally).client_ended
        result.conclude(known, client_ended=client_ended, is_continued_after_crash=True)
    return result
