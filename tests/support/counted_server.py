"""A small Rust program with coverage counters, in place of TiKV. Its comments say which lines run at each start."""

import difflib
import subprocess
from pathlib import Path

from quorumquake.harness.records.diffs import Diff, parse_diff
from tests.support.needs import need_rust

PATH = "src/main.rs"
COUNTERS = ("-C", "instrument-coverage")
CONTINUOUS = (*COUNTERS, "-C", "llvm-args=-runtime-counter-relocation")
SOURCE = """\
const LIMIT: usize = 40;

struct Store<T>(T);

impl<T: std::fmt::Debug> Store<T> {
    fn get(&self, size: usize) -> usize {
        let text = format!("{:?}", self.0); // runs
        // A comment within a function.
        if size > LIMIT {
            return text.len() + 1; // never
        }
        #[cfg(test)]
        println!("left out");
        text.len() // runs
    }

    fn compact(&self, keys: &[usize]) -> usize {
        let doubled = keys.iter().map(|key| { // never
            key * 2 + self.get(*key) // never
        });
        doubled.sum() // never
    }
}

#[test]
fn a_test() {
    assert_eq!(Store(1).get(1), 1);
}

fn serve(size: usize) {
    let total = Store(1u8).get(size) + Store("a").get(size); // runs
    println!("{}", total.max(1));
}

fn main() {
    let size = std::env::args().count();
    if size > LIMIT {
        std::process::exit((Store(1u8).compact(&[size]) + Store("a").compact(&[size])) as i32);
    }
    if std::env::args().any(|word| word == "--version") {
        println!("TiKV\\nRelease Version:   8.5.8");
    } else {
        serve(size);
        loop {
            std::thread::park();
        }
    }
}
"""


def build(folder: Path, *flags: str) -> Path:
    """Compile the program, so that it needs no library."""
    (folder / "src").mkdir(parents=True)
    (folder / PATH).write_text(SOURCE)
    rustc = Path(need_rust()).with_name("rustc")
    static = ("-C", "target-feature=+crt-static", "-C", "linker=cc")
    subprocess.run([rustc, "--edition=2024", *static, *flags, "-o", "server", PATH], cwd=folder, check=True)
    return folder / "server"


def lines_with(words: str) -> set[int]:
    return {number for number, text in enumerate(SOURCE.splitlines(), 1) if words in text}


def diff_of(old: str, new: str = SOURCE, path: str = PATH, context: int = 3) -> Diff:
    lines = difflib.unified_diff(old.splitlines(), new.splitlines(), f"a/{path}", f"b/{path}", n=context, lineterm="")
    return parse_diff("\n".join(lines), "pr.diff")


def marked_lines() -> Diff:
    """The diff that changes each line with the comment ``runs`` or ``never``."""
    return diff_of(SOURCE.replace("// runs", "").replace("// never", ""))
