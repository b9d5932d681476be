"""The live page as one HTML document, and the policy to serve it with."""

import functools
from pathlib import Path
from typing import Final

from quorumquake.reports.pages.render import jinja_environment
from quorumquake.reports.timeline.embed import inline_script, join_modules

_SCRIPT, _SCRIPT_HASH = inline_script(join_modules(Path(__file__).parent / "scripts" / "main.js"))

CONTENT_POLICY: Final = (
    f"default-src 'none'; script-src {_SCRIPT_HASH}; style-src 'unsafe-inline'; img-src data:; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)


@functools.cache
def live_page() -> str:
    """Return the page. It takes the token from the fragment of its address."""
    return jinja_environment().get_template("live/page.html.j2").render(script=_SCRIPT)
