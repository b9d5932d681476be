"""Reads the YAML files of users, with one set of messages for all that can be wrong with them."""

import math
import re
from typing import Any, Final

import yaml

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import YAML_NESTING, YAML_VALUES
from quorumquake.harness.core.text import printable

_TAG: Final = "tag:yaml.org,2002:"
_FALSE_SPACES: Final = frozendict({"\t": "the tabs", "\xa0": "the non-breaking spaces"})
_NOUNS: Final[frozendict[type, str]] = frozendict({dict: "a map", list: "a list", str: "text", int: "a whole number"})


class _KubernetesLoader(yaml.SafeLoader):
    """Reads scalars as Go's libraries do: ``1:30`` and a date are text, and ``1e3`` is a number."""

    def resolve(self, kind: Any, value: Any, implicit: Any) -> str:
        tag = super().resolve(kind, value, implicit)
        if kind is not yaml.ScalarNode or not implicit[0]:
            return tag
        if re.fullmatch(r"[-+]?\d+(?:\.\d*)?[eE][-+]?\d+", value):
            return f"{_TAG}float"
        return f"{_TAG}str" if ":" in value or tag in (f"{_TAG}timestamp", f"{_TAG}value") else tag


class _TiupLoader(_KubernetesLoader):
    """TiUP also takes ``no`` for text, which is a kind of compression, and refuses a key that stands twice."""

    def resolve(self, kind: Any, value: Any, implicit: Any) -> str:
        tag = super().resolve(kind, value, implicit)
        return f"{_TAG}str" if tag == f"{_TAG}bool" and value.lower() not in ("true", "false") else tag

    def compose_mapping_node(self, anchor: Any) -> yaml.MappingNode:
        node = super().compose_mapping_node(anchor)
        seen = set[str]()
        for key in (key for key, _ in node.value if isinstance(key, yaml.ScalarNode)):
            if key.value in seen:
                raise yaml.MarkedYAMLError(problem=f"the key {key.value} stands twice", problem_mark=key.start_mark)
            seen.add(key.value)
        return node


def parse_yaml(text: str, *, as_tiup: bool) -> list[Any]:
    """Return the documents in a text, without the empty ones.

    Raises:
        UsageError: it is not valid, or is beyond a limit on input. The message does not name the file.
    """
    loader_class = _TiupLoader if as_tiup else _KubernetesLoader
    try:
        nodes = list(yaml.compose_all(text, loader_class))
        _check_limits(nodes)
        documents = [loader_class("").construct_document(node) for node in nodes]
    except RecursionError:
        raise UsageError(f"lists and maps are nested more deeply than {YAML_NESTING}") from None
    except (yaml.YAMLError, ValueError, LookupError, AttributeError) as error:  # the last three: a value with a tag
        raise UsageError(_why_invalid(error, text)) from None
    return [each for each in documents if each is not None]


def _check_limits(documents: list[yaml.Node]) -> None:
    """Count the values with each alias expanded: a few lines of aliases can stand for billions of them."""
    left = YAML_VALUES.most
    open_nodes = [(node, 1) for node in documents]
    while open_nodes:
        node, depth = open_nodes.pop()
        if depth > YAML_NESTING.most:
            raise UsageError(f"lists and maps are nested more deeply than {YAML_NESTING}")
        if isinstance(node, yaml.CollectionNode):
            inner = [each for pair in node.value for each in pair] if isinstance(node, yaml.MappingNode) else node.value
            open_nodes += [(each, depth + 1) for each in inner]
            if (left := left - len(inner)) < 0:
                raise UsageError(f"it has more than {YAML_VALUES}")


def _why_invalid(error: Exception, text: str) -> str:
    if template := re.search(r"^[^#\n]*\{[{%]", text, re.MULTILINE):
        line = text.count("\n", 0, template.end()) + 1
        return f"line {line} belongs to a template: render the file first, for instance with `helm template`"
    if re.search(r"^\[[\w.-]+\]\s*$", text, re.MULTILINE):
        return "it is not YAML; the TOML file of a server belongs to --kv-config or --pd-config"
    if isinstance(error, yaml.MarkedYAMLError) and error.problem_mark:
        lines = text.splitlines()[max(error.problem_mark.line - 1, 0) : error.problem_mark.line + 1]
        blanks = [name for blank, name in _FALSE_SPACES.items() if blank in "".join(lines)]
        hint = f"; replace {blanks[0]} there with plain spaces" if blanks else ""
        return f"line {error.problem_mark.line + 1} is not valid YAML: {error.problem}{hint}"
    return f"it is not valid YAML: {str(error).splitlines()[0]}"


def part[T](table: dict[Any, Any], key: str, kind: type[T], where: str = "") -> T:
    """Return the value of a key; an empty one if it has none. Raise a UsageError if it is of another type."""
    return of_type(table.get(key), kind, f"{where}.{key}" if where else key)


def of_type[T](value: Any, kind: type[T], name: str) -> T:
    """Return a value, or an empty one for None. Raise a UsageError with its ``name`` if it is of another type."""
    if value is None:
        return kind()
    if type(value) is not kind:
        hint = ": put it in quotes" if kind is str and isinstance(value, int | float) else ""
        hint = ": remove its quotes" if kind is int and isinstance(value, str) and value.isdecimal() else hint
        shown = _NOUNS[type(value)] if isinstance(value, dict | list) else printable(repr(value), 40)
        raise UsageError(f"{name} must be {_NOUNS[kind]}, not {shown}{hint}")
    return value


def as_settings(table: dict[Any, Any], where: str) -> dict[str, Any]:
    """Return a map as the settings of a server: a key with dots opens tables, and one without a value is dropped.

    Raises:
        UsageError: TOML cannot hold a key or a value, or two spellings of a key disagree.
    """
    settings: dict[str, Any] = {}
    for key, value in _flat(table, where):
        *tables, last = names = key.split(".")
        if not all(names) or not key.isprintable() or len(names) > YAML_NESTING.most:
            raise UsageError(f"{where} has the key {printable(key)!r}, which no server has")
        inner = settings
        for name in tables:
            inner = inner.setdefault(name, {}) if isinstance(inner, dict) else None
        plain = _plain(value, f"{where}: {key}")
        if not isinstance(inner, dict) or inner.setdefault(last, plain) != plain:
            raise UsageError(f"{where} sets {key} twice, in different ways")
    return settings


def _flat(table: dict[Any, Any], where: str) -> list[tuple[str, Any]]:
    pairs: list[tuple[str, Any]] = []
    for key, value in table.items():
        name = of_type(key, str, f"each key in {where}")
        if isinstance(value, dict):
            pairs += [(f"{name}.{inner}", each) for inner, each in _flat(value, where)]
        elif value is not None:
            pairs.append((name, value))
    return pairs


def _plain(value: Any, name: str) -> Any:
    if isinstance(value, list):
        return [as_settings(each, name) if isinstance(each, dict) else _plain(each, name) for each in value]
    is_number = isinstance(value, int | float) and abs(value) < 2**64 and math.isfinite(value)
    if not is_number and not (isinstance(value, str) and not re.search("[\ud800-\udfff]", value)):
        raise UsageError(f"{name} has the value {printable(repr(value), 40)}, which no server takes")
    return value
