"""Turns the addresses of known bugs in a report's text into links."""

from __future__ import annotations

from markupsafe import Markup, escape

from quorumquake.harness.core.known import link_label
from quorumquake.harness.core.verdict import Results


def with_bug_links(text: str, results: Results) -> Markup:
    """Escape a text, and link each bug report that it gives in parentheses for a recognised anomaly.

    Other addresses stay text, because the system under test may have made them.
    """
    links = {each.recognised.link for each in results.anomalies() if each.recognised}
    shown = escape(text)
    for link in sorted(link for link in links if link.startswith("https://")):
        shown = shown.replace(f"({link})", Markup('(<a href="{}">{}</a>)').format(link, link_label(link)))
    return shown
