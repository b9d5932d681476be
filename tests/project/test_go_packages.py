"""The packages of our Go program share no mutable global."""

import re

import pytest

from quorumquake.harness.system.go_program import GO_SOURCES

PACKAGES = sorted({file.parent for file in GO_SOURCES.rglob("*.go")})
each_package = pytest.mark.parametrize("package", PACKAGES, ids=lambda folder: folder.name)


def sources(package):
    return [file.read_text() for file in package.glob("*.go") if not file.name.endswith("_test.go")]


def exported_variables(source):
    """Return the exported variables of a file. gofmt puts only a declaration of the package at the start of a line."""
    lists = re.findall(r"^var (\w+(?:, \w+)*)", source, re.MULTILINE)
    for block in re.findall(r"^var \(\n(.*?)^\)", source, re.MULTILINE | re.DOTALL):
        lists += re.findall(r"^\t(\w+(?:, \w+)*)(?![\w:])", block, re.MULTILINE)
    return [name for names in lists for name in names.split(", ") if name[0].isupper()]


def test_exported_variables_are_found_in_every_form():
    source = "var One = 1\nvar a, Two int\nvar (\n\tb = T{\n\t\tK: 1,\n\t}\n\tThree T\n)\nfunc F() {\n\tvar L T\n}"
    assert exported_variables(source) == ["One", "Two", "Three"]


@each_package
def test_a_package_exports_no_variable(package):
    """Any other package could change it. Export a constant or a function, or let ``main`` pass the value."""
    assert [name for source in sources(package) for name in exported_variables(source)] == []
