"""Hooks of MkDocs that add two kinds of pages to the site. ``make site`` runs them, without quorumquake installed.

- The Python reference has a page for each row of the table "All names" in ``python.md``. mkdocstrings fills
  in the signatures and docstrings.
- Each file outside ``docs/`` to which a page links gets a page below ``repository/``. So the same relative link works
  in the repository and on the site, and MkDocs checks it.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PYTHON_PAGE = "python.md"
NAMES_HEADING = "## All names"
NAME = re.compile(r"`(\w+)`")
CODE_OR_LINK = re.compile(r"```.*?```|`[^`]*`|\]\((?P<path>[^)#:\s]+)(?P<anchor>#[^)]*)?\)", re.DOTALL)
# In the source, the values of these names or of their fields are long expressions that would only distract.
WITHOUT_VALUES = ("RunSpec", "WORKLOADS", "KINDS", "NEMESES", "FAULTS", "BUGS")
NOT_SEARCHED = "---\nsearch:\n  exclude: true\n---\n\n"


def names_by_subject() -> dict[str, list[str]]:
    """Read the table of public names."""
    table = (DOCS / PYTHON_PAGE).read_text(encoding="utf-8").partition(NAMES_HEADING)[2]
    return {
        subject: NAME.findall(names) for subject, names in re.findall(r"^\| (.+) \| (`.+) \|$", table, re.MULTILINE)
    }


def subject_page(subject: str) -> str:
    """Return the path on the site of the Python reference for one subject."""
    return f"python/{'-'.join(re.findall('[a-z]+', subject.lower()))}.md"


def reference_entry(name: str) -> str:
    """Return the instruction that lets mkdocstrings describe a public name."""
    entry = f"::: quorumquake.{name}\n"
    if name in WITHOUT_VALUES:
        entry += "    options: {show_attribute_values: false, merge_init_into_class: false}\n"
    return entry + "\n"


def site_path(path: Path) -> str:
    """Return the path on the site of a file or folder of the repository."""
    if path.is_relative_to(DOCS):
        return path.relative_to(DOCS).as_posix()
    return f"repository/{path.relative_to(ROOT).as_posix().removesuffix('.md')}.md"


def markdown_of(path: Path) -> str:
    """Return Markdown as it is, another file as a block of code, and a folder as links to its examples."""
    head = f"{NOT_SEARCHED}# `{path.relative_to(ROOT)}`\n\n"
    if path.is_dir():
        entries = sorted(
            each.name for each in path.iterdir() if each.suffix in (".py", ".toml") or any(each.glob("*.py"))
        )
        return head + "".join(f"- [`{name}`]({path.name}/{name})\n" for name in entries)
    text = path.read_text(encoding="utf-8")
    if path.suffix == ".md":
        return text
    return f"{head}```{path.suffix.removeprefix('.').lower()}\n{text}```\n"


def with_site_links(source: Path) -> tuple[str, list[Path]]:
    """Return the Markdown of ``source`` with its links adapted to the site, and the files to which it links."""
    targets = []

    def adapt(found: re.Match[str]) -> str:
        if not found["path"]:
            return found[0]
        target = (source.parent / found["path"]).resolve()
        if not target.exists() or not target.is_relative_to(ROOT):
            raise PluginError(f"{source.relative_to(ROOT)} links to {found['path']}, which the repository lacks")
        targets.append(target)
        address = posixpath.relpath(site_path(target), posixpath.dirname(site_path(source)) or ".")
        return f"]({address}{found['anchor'] or ''})"

    return CODE_OR_LINK.sub(adapt, markdown_of(source)), targets


def on_config(config: MkDocsConfig) -> None:
    """Add the pages of the Python reference to the navigation."""
    section = next(entry["Python"] for entry in config.nav if isinstance(entry, dict) and "Python" in entry)
    section.extend(map(subject_page, names_by_subject()))


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Adapt the links of all pages, and add the linked files of the repository and the Python reference."""
    pending = [DOCS / page.src_uri for page in files.documentation_pages()]
    seen = set(pending)
    while pending:
        source = pending.pop()
        text, targets = with_site_links(source)
        if page := files.get_file_from_path(site_path(source)):
            page.content_string = text
        else:
            files.append(File.generated(config, site_path(source), content=text, inclusion=InclusionLevel.NOT_IN_NAV))
        new = {target for target in targets if not target.is_relative_to(DOCS)} - seen
        seen |= new
        pending += sorted(new)
    for subject, names in names_by_subject().items():
        entries = "".join(map(reference_entry, names))
        text = f"# {subject}\n\nImport these names from the module `quorumquake`.\n\n{entries}"
        files.append(File.generated(config, subject_page(subject), content=text))


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Link each name in the table of public names to its entry in the Python reference."""
    if page.file.src_uri != PYTHON_PAGE:
        return markdown
    guide, heading, table = markdown.partition(NAMES_HEADING)
    return guide + heading + NAME.sub(r"[`\1`][quorumquake.\1]", table)
