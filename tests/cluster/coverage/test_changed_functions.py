"""Diffs against a program that rustc has compiled, and the counters that it leaves when it is killed."""

import subprocess
from pathlib import Path

import pytest

from quorumquake.cluster.coverage.changed_functions import changed_functions, crates_without_counters
from quorumquake.cluster.coverage.counts import add_counts
from quorumquake.cluster.coverage.mapping import CoverageMap
from quorumquake.cluster.linux.debug_sections import ElfProgram
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.records.changed_code import ChangedCode, CounterFile, LineCounts
from quorumquake.reports.explore.changed_lines import changed_lines
from tests.support.beds import RUST
from tests.support.counted_server import CONTINUOUS, SOURCE, build, diff_of, lines_with, marked_lines
from tests.support.needs import need_rust

pytestmark = RUST


@pytest.fixture(scope="module", params=["0", "2"])
def killed_twice(request, tmp_path_factory):
    """The map of the program at a level of optimisation, and its counters after two starts."""
    folder = tmp_path_factory.mktemp("counted")
    server = build(folder, *CONTINUOUS, "-C", f"opt-level={request.param}")
    for _ in range(2):
        variables = {"LLVM_PROFILE_FILE": f"{folder}/%m%c.profraw"}
        with subprocess.Popen([server], env=variables, stdout=subprocess.PIPE) as process:
            process.stdout.readline()
            process.kill()
    (file,) = folder.glob("*.profraw")
    with server.open("rb") as binary:
        yield CoverageMap(ElfProgram(binary).section, file.read_bytes()), file.read_bytes()


def chosen(diff, program):
    return {line.number for function in changed_functions(diff, program, "kv:1") for line in function.lines}


def test_the_counters_of_killed_processes_say_which_lines_ran(killed_twice):
    program, content = killed_twice
    file = CounterFile("", program.counters_at, program.counters)
    code = ChangedCode("kv:1", changed_functions(marked_lines(), program, "kv:1"), file)
    add_counts(counts := LineCounts(), code, content)
    changed = changed_lines(code, [counts])
    times = {number: times for function in changed.functions for number, times in function.lines.items()}
    assert {number for number in times if times[number]} == lines_with("// runs")
    assert {number for number in times if not times[number]} == lines_with("// never")
    calls = [(each.name, each.calls) for each in changed.functions]
    assert calls == [("Store::get", 4), ("Store::compact", 0), ("serve", 2)]
    assert [{each.line} for each in changed.not_run] == [lines_with("fn compact")]


@pytest.mark.parametrize(
    ("now", "before"),
    [
        ("= 40", "= 4"),
        ("A comment within", "Words in"),
        ("        // A comment", "        // Deleted.\n        // A comment"),
        ("left out", "gone"),
        ('        #[cfg(test)]\n        println!("left out");\n', ""),
        ("get(1), 1", "get(2), 1"),
        ("fn serve", "fn deleted() {\n    serve(1);\n}\n\nfn serve"),
    ],
)
def test_what_the_server_cannot_execute_does_not_count(killed_twice, now, before):
    assert not chosen(diff_of(SOURCE.replace(now, before)), killed_twice[0])


@pytest.mark.parametrize("context", [0, 3])
def test_a_deletion_counts_its_neighbours(killed_twice, context):
    diff = diff_of(
        SOURCE.replace("        doubled.sum()", "        self.get(1);\n        doubled.sum()"), context=context
    )
    before, after = sorted(chosen(diff, killed_twice[0]))
    assert ({after}, after - before <= 2) == (lines_with("doubled.sum"), True)


@pytest.mark.parametrize(
    "other",
    [
        "// One more line.\n" + SOURCE.replace("+ 1", "+ 2"),
        SOURCE.replace("let text", "let content"),
        SOURCE.replace("fn compact", "fn destroy"),
        SOURCE.partition("\nfn main")[0],
    ],
    ids=["moved", "longer", "renamed", "shorter"],
)
def test_the_diff_to_another_source_is_refused(killed_twice, other):
    assert chosen(diff_of(other), killed_twice[0])
    with pytest.raises(UsageError, match=r"does not fit kv:1.* src/main\.rs:\d"):
        chosen(diff_of(SOURCE, other), killed_twice[0])


def test_a_file_with_another_path_counts_only_if_its_text_fits(killed_twice):
    program, other = killed_twice[0], SOURCE.replace("let text", "let content")
    assert chosen(diff_of(other, path="tikv/src/main.rs"), program) == lines_with("let text")
    tool = diff_of(SOURCE, other, path="cmd/tool/src/main.rs")
    assert not chosen(tool, program)
    assert not crates_without_counters(tool, program, b"src/main.rs")
    assert crates_without_counters(tool, program, b"cmd/tool/src/main.rs") == tool.paths


@pytest.mark.parametrize("callers", [("library",), ("main",), ("library", "main")])
def test_an_inlined_function_counts_in_each_crate_that_calls_it(tmp_path, callers):
    library = "#[inline]\npub fn size() -> usize {\n    std::env::args().count()\n}\n\n"
    library += "#[inline(never)]\npub fn library() -> usize {\n    size()\n}\n"
    (tmp_path / "shared.rs").write_text(library)
    (tmp_path / "main.rs").write_text(
        'fn main() { for word in std::env::args().skip(1) { println!("{}", if word == "main" '
        "{ shared::size() } else { shared::library() }); } }"
    )
    rustc = [Path(need_rust()).with_name("rustc"), "--edition=2024", "-O", "-C", "linker=cc", *CONTINUOUS]
    subprocess.run([*rustc, "--crate-type=lib", "shared.rs"], cwd=tmp_path, check=True)
    subprocess.run([*rustc, "--extern", "shared=libshared.rlib", "main.rs"], cwd=tmp_path, check=True)
    server = tmp_path / "main"
    subprocess.run([server, *callers], env={"LLVM_PROFILE_FILE": f"{tmp_path}/%m%c.profraw"}, check=True)
    content = next(tmp_path.glob("*.profraw")).read_bytes()
    with server.open("rb") as binary:
        program = CoverageMap(ElfProgram(binary).section, content)
        functions = changed_functions(diff_of(library.replace("count", "len"), library, "shared.rs"), program, "kv:1")
    code = ChangedCode("kv:1", functions, CounterFile("", program.counters_at, program.counters))
    add_counts(counts := LineCounts(), code, content)
    assert counts.lines == {"shared.rs:3": len(callers)}
