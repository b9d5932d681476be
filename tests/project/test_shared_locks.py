"""From v8.5.6 on, a store panics if ``ScanMvcc`` or ``tikv-ctl mvcc`` meets a shared lock.

So the code that takes shared locks and the code that reads MVCC records must never meet the same keys.
"""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
PROGRAM = "cluster/go/"


def files_with(pattern, *globs):
    folders = ("cluster", "harness", "nemesis", "workloads", "examples")
    files = (file for folder in folders for glob in globs for file in (ROOT / folder).rglob(glob))
    sources = (file for file in files if not file.name.endswith("_test.go"))
    return {file.relative_to(ROOT).as_posix() for file in sources if re.search(pattern, file.read_text())}


def test_only_the_programs_of_fuzz_take_shared_locks():
    takers = files_with(r"InShareMode|shareLock|Shared(Pessimistic)?Lock", "*.go", "*.rs")
    assert takers == {PROGRAM + "steps/calls.go", PROGRAM + "steps/versions.go"}
    assert files_with(r"steps\.Connect\(", "*.go") == {PROGRAM + "fuzz/fuzz.go"}
    assert all(name.startswith("harness/fuzz/") for name in files_with(r"fuzz\.interpreter", "*.py"))


def test_fuzz_reads_no_records_and_keeps_no_data():
    readers = files_with(r"mvcc_records|harness\.evidence|HeldCluster|save_data", "*.py")
    assert readers
    assert not [name for name in readers if name.startswith("harness/fuzz/")]
