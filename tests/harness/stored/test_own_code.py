"""No command runs code that only a stored file names. Each command is a new process, which knows only the receipts."""

import json
import shutil

import pytest

from quorumquake.harness.campaigns.tally import continued, write_tally
from quorumquake.harness.config import options
from quorumquake.harness.config.command_options import FIXED_IN_ROUNDS
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.explore.rounds.command import _tally_of
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.stored import judge_run
from quorumquake.harness.run.stored_code import require_own_run, require_own_scenario
from quorumquake.harness.stored.own_code import code_in
from tests.support.forked import quorumquake

NAME = "ledger_of_shop:Ledger"
SERVERS = fields_of(options.SERVERS, {})
MODULE = """\
import os
import pathlib

import quorumquake as qq

pathlib.Path(os.environ["IMPORTED"]).write_text(__file__)


class Ledger(qq.Bank):
    def checkers(self):
        return [*super().checkers(), Outside()]


class Outside:
    name = "outside"

    def check(self, history, context):
        is_sound = "MENDED" in os.environ
        return qq.Verdict(self.name, is_sound, [] if is_sound else [qq.Anomaly("lost", [], "The books differ.")])
"""


class User:
    """Somebody with a state folder of their own, who notices which module a command imports."""

    def __init__(self, home):
        self.home = home
        home.mkdir(exist_ok=True)

    def call(self, *words, cwd=None, **environment):
        mark = self.home / "imported"
        mark.unlink(missing_ok=True)
        state = str(self.home / "state")
        done = quorumquake(*words, cwd=cwd or self.home, XDG_STATE_HOME=state, IMPORTED=str(mark), **environment)
        done.imported = mark.read_text() if mark.exists() else ""
        return done


@pytest.fixture(scope="module")
def author(tmp_path_factory):
    user = User(tmp_path_factory.mktemp("author"))
    user.module = user.home / "ledger_of_shop.py"
    user.module.write_text(MODULE)
    (user.home / "calm.toml").write_text(f'scenario = 1\nworkload = "{NAME}"\ntime-limit = 3\nseed = 1\nfaults = []\n')
    done = user.call("run", "--scenario", "calm.toml")
    assert done.returncode == 1, done.stderr
    user.run = (user.home / "runs" / "latest").resolve()
    return user


@pytest.fixture
def artifact(author, tmp_path):
    """A copy of the run, with a module of the workload's name in it."""
    copy = shutil.copytree(author.run, tmp_path / "artifact" / "run")
    shutil.copy(author.module, copy)
    return copy


def edit(folder, **changes):
    spec = folder / "spec.json"
    spec.write_text(json.dumps(json.loads(spec.read_text()) | changes))


@pytest.mark.long
@pytest.mark.parametrize(
    ("words", "code"),
    [
        ("check .", 3),
        ("check . --save", 3),
        ("report .", 0),
        ("report ..", 0),
        ("replay .", 2),
        ("shrink .", 2),
        ("shrink scenario.toml", 2),
        ("run --scenario scenario.toml", 2),
        ("drill --scenario scenario.toml", 2),
        ("known .", 0),
        ("bug-report .", 2),
        ("compare . ../twin", 3),
        ("list runs --out ..", 0),
    ],
)
def test_no_command_imports_the_workload_of_somebody_else(artifact, tmp_path, words, code):
    edit(artifact, workload_folder=str(artifact))
    shutil.copytree(artifact, artifact.with_name("twin"))
    stored = (artifact / "results.json").read_bytes()
    done = User(tmp_path / "reader").call(*words.split(), cwd=artifact)
    assert (done.returncode, done.imported) == (code, ""), done.stdout + done.stderr
    assert (artifact / "results.json").read_bytes() == stored


@pytest.mark.long
def test_a_reader_sees_the_stored_result_and_may_name_the_workload(artifact, tmp_path):
    reader = User(tmp_path / "reader")
    unknown = json.loads(reader.call("check", artifact, "--format", "json").stdout)
    assert unknown["valid"] == "unknown"
    assert f"--workload {NAME}" in unknown["verdicts"][0]["note"]
    assert unknown["warnings"]
    reader.call("report", artifact)
    assert all(text in (artifact / "report.html").read_text() for text in ("The books differ", f"--workload {NAME}"))
    assert reader.call("check", artifact, "--workload", NAME).returncode == 2  # not from the folder that the run names
    assert reader.call("check", artifact, "--workload", "other:Ledger").returncode == 2
    named = reader.call("check", ".", "--workload", NAME, cwd=artifact)
    assert (named.returncode, named.imported) == (1, str(artifact / "ledger_of_shop.py"))


@pytest.mark.long
@pytest.mark.parametrize("words", ["check .", "replay . --out ../new"])
def test_the_author_gets_their_own_module_from_anywhere(author, artifact, words):
    done = author.call(*words.split(), cwd=artifact)
    assert (done.returncode, done.imported) == (1, str(author.module)), done.stderr


@pytest.mark.long
@pytest.mark.parametrize(
    "changes", [{"workload_folder": "."}, {"workload": "ledger_of_shop.py"}, {"workload_options": {"accounts": 9}}]
)
def test_a_receipt_fits_no_edited_run(author, artifact, changes):
    edit(artifact, **changes)
    done = author.call("check", ".", cwd=artifact)
    assert (done.returncode, done.imported) == (3, "")


@pytest.mark.long
def test_a_module_that_is_gone_is_not_taken_from_the_current_folder(author, artifact):
    moved = author.module.rename(author.home / "moved")
    try:
        done = author.call("check", ".", cwd=artifact)
    finally:
        moved.rename(author.module)
    assert (done.returncode, done.imported) == (3, "")


@pytest.mark.long
def test_a_failure_stays_if_the_outside_check_passes_later(author, artifact):
    stored = [(artifact / name).read_bytes() for name in ("results.json", "report.html")]
    done = author.call("check", artifact, MENDED="1")
    assert (done.returncode, "--save" in done.stderr) == (0, True)
    assert [(artifact / name).read_bytes() for name in ("results.json", "report.html")] == stored
    author.call("check", artifact, "--save", MENDED="1")
    assert json.loads((artifact / "results.json").read_text())["valid"] is True


@pytest.mark.long
def test_a_program_must_name_the_workload_too(artifact):
    with pytest.raises(UsageError, match=NAME):
        judge_run(RunFolder(artifact))


@pytest.mark.long
@pytest.mark.parametrize(
    ("changes", "option"),
    [({"target": "asgi:shop:app"}, "target"), ({"docker": SERVERS | {"kv_image": "some/tikv"}}, "kv-image")],
)
def test_a_repeat_takes_no_service_and_no_image_from_a_folder(artifact, changes, option):
    edit(artifact, workload="bank", **changes)
    with pytest.raises(UsageError, match=f"--{option} "):
        require_own_run(RunFolder(artifact), {})
    require_own_run(RunFolder(artifact), {option})


@pytest.mark.long
def test_the_scenario_of_a_lab_cannot_name_another_workload(artifact):
    edit(artifact, workload="bank", lab=True)
    with pytest.raises(UsageError, match=NAME):
        require_own_run(RunFolder(artifact), {})


def test_a_scenario_outside_a_run_folder_is_the_users(tmp_path):
    (tmp_path / "mine.toml").write_text(f'workload = "{NAME}"\nkv-image = "my/tikv"')
    require_own_scenario(tmp_path / "mine.toml", {})


def test_built_in_workloads_and_published_images_need_no_receipt():
    assert not code_in({"workload": "bank", "target": "http://a:1", "against": "v8.1.2", "kv-image": "pingcap/tikv"})


@pytest.mark.parametrize(
    ("workload", "given"), [(NAME, {}), (None, {"kv-image": "some/tikv"}), (None, {"against": "some/tikv:v1"})]
)
def test_only_the_users_own_search_goes_on_without_naming_its_code(tmp_path, workload, given):
    own, other = tmp_path / "own", tmp_path / "other"
    own.mkdir()
    write_tally(own, RoundsTally(1, workload, given))
    shutil.copytree(own, other)
    continued(own, RoundsTally, FIXED_IN_ROUNDS, {})
    with pytest.raises(UsageError, match=workload or "some/tikv"):
        continued(other, RoundsTally, FIXED_IN_ROUNDS, {})
    continued(other, RoundsTally, FIXED_IN_ROUNDS, given, workload)


@pytest.mark.parametrize(
    "recipe", [Recipe(NAME, 1, sort="guided"), Recipe("bank", 1, options={"driver": "./program"}, sort="guided")]
)
def test_the_rounds_of_a_search_name_no_code_of_their_own(tmp_path, recipe):
    write_tally(tmp_path, RoundsTally(1, None, {}, rounds=[Round(1, recipe, 0)]))
    with pytest.raises(UsageError, match="round 1"):
        _tally_of(tmp_path, None, {})
