"""Compiles the templates of reports on import, so that no process of ``forked.py`` has to do it again."""

from quorumquake.reports.html import _environment

for name in _environment().list_templates(extensions=["j2"]):
    _environment().get_template(name)
