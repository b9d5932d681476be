"""Fills the templates of all pages. Every value passes ``printable`` and Jinja's escaping."""

import functools
from pathlib import Path
from typing import Any, Final

import jinja2
from markupsafe import Markup

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, duration, instant, listed, period, printable
from quorumquake.reports.pages.bug_links import link_bugs
from quorumquake.reports.words import faults as fault_wording
from quorumquake.reports.words import model_table
from quorumquake.reports.words import verdicts as wording
from quorumquake.reports.words.models import CLAIMS

BRIEF: Final = 220  # characters of a value in a table
_TEMPLATES: Final = Path(__file__).parents[1]  # reports/; each template lies in the folder of its page
_TONES: Final = frozendict({ExitCode.VALID: "valid", ExitCode.ANOMALY: "invalid"})
_TEXT: Final = 4_000  # characters of any other value


def render_page(template: str, title: str, code: ExitCode, **values: Any) -> str:
    """Fill a template and escape every value. The exit code of the verdict chooses the colour of the page."""
    tone = _TONES.get(code, "unknown")
    return jinja_environment().get_template(f"{template}.html.j2").render(values, title=title, tone=tone)


@functools.cache
def jinja_environment() -> jinja2.Environment:
    """Return Jinja's environment, with the filters and functions that templates may use."""
    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(_TEMPLATES),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        finalize=lambda value: value if isinstance(value, Markup | jinja2.Undefined) else printable(value, _TEXT),
    )
    environment.filters["brief"] = lambda value: printable(value, BRIEF)
    environment.filters["link_bugs"] = link_bugs
    environment.globals.update(
        CLAIMS=CLAIMS,
        count=count,
        duration=duration,
        edge_class=lambda label: f"edge-{label}" if label in ("ww", "wr", "rw") else "edge-order",
        instant=instant,
        listed=listed,
        period=period,
        fault_wording=fault_wording,
        model_table=model_table,
        wording=wording,
    )
    return environment
