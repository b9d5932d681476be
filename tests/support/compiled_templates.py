"""Compiles the templates of reports on import, so that no process of ``forked.py`` has to do it again."""

from quorumquake.reports.pages.render import jinja_environment

for name in jinja_environment().list_templates(extensions=["j2"]):
    jinja_environment().get_template(name)
