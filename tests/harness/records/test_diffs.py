"""The reader of diffs, against what git and diff really write."""

import subprocess

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.records.diffs import Diff, Edit, parse_diff, read_diff
from tests.support.needs import need_program
from tests.support.properties import examples

ONE = "diff --git a/a.rs b/a.rs\n--- a/a.rs\n+++ b/a.rs\n@@ -1,3 +1,3 @@\n one\n-two\n+2\n three\n"
ODD = 'src/ü "q".rs'
PATHS = {"gone.rs", "logo.png", "new name.rs", "src/a b.rs", "src/lib.rs", "src/new.rs", ODD}


def git(folder, *words):
    options = ["-c", "user.name=A", "-c", "user.email=a@example.org", "-c", "commit.gpgsign=false"]
    environment = {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_NOSYSTEM": "1"}
    command = [need_program("git"), *options, *words]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, check=True).stdout.decode()


def commit(folder, files, message="Change\n\n--- a note\n+ and another"):
    for name, text in files.items():
        path = folder / name
        path.parent.mkdir(exist_ok=True)
        path.unlink() if text is None else path.write_text(text)
    git(folder, "add", "-A")
    git(folder, "commit", "-qm", message)


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    folder = tmp_path_factory.mktemp("repository")
    git(folder, "init", "-q")
    moved = "".join(f"line {number}\n" for number in range(20))
    old = {"src/lib.rs": "a\nb\n-- c\nd\ne\n", "gone.rs": "x\n", "old.rs": moved, "src/a b.rs": "1\n", ODD: "1\n"}
    commit(folder, old | {"logo.png": "\0one"})
    new = {"src/lib.rs": "a\n++ B\nb\nd\ne", "gone.rs": None, "old.rs": None, "new name.rs": moved}
    commit(folder, new | {"src/a b.rs": "2\n", ODD: "2\n", "logo.png": "\0two", "src/new.rs": "fn f() {}\n"})
    return folder


@pytest.mark.parametrize(
    "command",
    [
        "diff HEAD~",
        "diff HEAD~ -U0",
        "diff HEAD~ --no-prefix",
        "diff HEAD~ --binary --stat -p",
        "-c diff.mnemonicPrefix=true -c core.quotePath=false diff HEAD~",
        "show",
        "format-patch -1 --stdout",
    ],
)
def test_each_form_of_git_gives_the_same_files(repository, command):
    diff = parse_diff(git(repository, *command.split()), "pr.diff")
    files = {file.path: file for file in diff.files}
    assert set(diff.paths) == PATHS
    assert files["src/lib.rs"].edits == (Edit(2, 1), Edit(4, 0, ("-- c",)), Edit(5, 1, ("e",)))
    assert (files["src/lib.rs"].added, files["src/lib.rs"].lines[2]) == ([2, 5], "++ B")
    assert [path for path, file in files.items() if file.is_deleted] == ["gone.rs"]
    assert files["new name.rs"].edits == files["logo.png"].edits == ()
    assert msgspec.json.decode(msgspec.json.encode(diff), type=Diff) == diff


LINES = st.lists(st.sampled_from(["", "a", "b", "-- x", "++ x", "@@ -1 +1 @@", "\\ x", "\f", "- "]), max_size=14)


@pytest.mark.long
@settings(max_examples=examples(200), deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(LINES, LINES, st.integers(0, 3))
def test_undoing_the_edits_gives_the_old_file(tmp_path, old, new, context):
    for tree, lines in (("before", [*old, "a"]), ("after", [*new, "z"])):
        (tmp_path / tree / "src").mkdir(parents=True, exist_ok=True)
        (tmp_path / tree / "src/f.rs").write_text("\n".join(lines) + "\n" * (context % 2))
    command = [need_program("diff", "diffutils"), "-rN", f"-U{context}", "before", "after"]
    text = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    (file,) = parse_diff(text, "d").files
    lines = [*new, "z"]
    assert file.path == "src/f.rs"
    assert all(lines[number - 1] == text for number, text in file.lines.items())
    for edit in reversed(file.edits):
        lines[edit.line - 1 : edit.line - 1 + edit.added] = edit.removed
    assert lines == [*old, "a"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
def test_a_diff_from_windows_is_the_same(tmp_path, encoding):
    text = ONE.replace("+2", "+zwö")
    (tmp_path / "d").write_text(text, encoding, newline="\r\n")
    said = []
    assert read_diff(tmp_path / "d", said.append).files == parse_diff(text, "d").files
    assert ["Windows-1252" in line for line in said] == ([True] if encoding == "cp1252" else [])


def test_commits_may_follow_each_other_unless_they_change_one_file():
    assert parse_diff(f"{ONE}-- \n2.39\n\n{ONE.replace('a.rs', 'b.rs')}", "d").paths == ("a.rs", "b.rs")
    for later in (ONE, "diff --git a/a.rs b/b.rs\nrename from a.rs\nrename to b.rs\n"):
        with pytest.raises(UsageError, match=r"a\.rs more than once"):
            parse_diff(ONE + later, "d")


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("\n", "empty"),
        ("<html>Not Found</html>", "no unified diff"),
        ("\x1b[1mdiff --git a/a b/a\x1b[m\n", "--no-color"),
        (ONE.removesuffix(" three\n"), "line 7"),
        (ONE + "+four\n", "line 9"),
        (ONE.replace("-two\n+2", "[-two-]{+2+}"), "line 6"),
        (ONE + "@@ -1 +1 @@\n-a\n+b\n", "line 9"),
        (ONE + "\n@@ -9 +9 @@\n-a\n+b\n", "line 10"),
        ("diff --cc a.rs\n", "merge"),
        ("Only in new/src: b.rs\n" + ONE, "-ruN"),
    ],
)
def test_a_damaged_diff_is_refused(text, words):
    with pytest.raises(UsageError, match=words):
        parse_diff(text, "d")


def test_a_missing_file_is_refused(tmp_path):
    with pytest.raises(UsageError, match=r"no\.diff"):
        read_diff(tmp_path / "no.diff", print)


QUOTING = f"Change\n\nI first tried this:\n\n{ONE}\nIt is not part of this commit."


@pytest.mark.parametrize(("path", "form"), [("a.rs", "--stat"), ("other.rs", "--no-stat"), ("a.rs", "--cover-letter")])
def test_a_diff_that_a_message_quotes_is_no_change(tmp_path, path, form):
    git(tmp_path, "init", "-q")
    commit(tmp_path, {path: "old\n"})
    commit(tmp_path, {path: "new\n", "logo.png": "\0", "z.rs": "z\n"}, QUOTING)
    commit(tmp_path, {"second.rs": "2\n"}, QUOTING)
    mails = git(tmp_path, "format-patch", "--stdout", form, "-2").replace("*** BLURB HERE ***", QUOTING)
    expected = {file.path: file for file in parse_diff(git(tmp_path, "diff", "HEAD~2"), "d").files}
    for text in (mails, mails.replace("\n", "\r\n")):
        assert {file.path: file for file in parse_diff(text, "d").files} == expected
