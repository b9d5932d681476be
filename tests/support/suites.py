"""The outputs of a suite that has ended with the given outcomes."""

from quorumquake.reports.campaigns.suite import SuiteResult, suite_document
from quorumquake.reports.document import publish
from quorumquake.reports.document.junit import junit_of
from quorumquake.reports.document.markdown import markdown_of
from quorumquake.reports.document.screen import screen_text

PROCESSES = "quorumquake.harness.campaigns.suite_runner.processes"  # replace it to run a suite in the test's process


def document_of(outcomes, tested=""):
    return suite_document(SuiteResult(outcomes, tested))


def runs_screen(outcomes, tested=""):
    return screen_text(document_of(outcomes, tested))


def runs_details(outcomes):
    return screen_text(document_of(outcomes), details=True)


def runs_markdown(outcomes):
    return markdown_of(document_of(outcomes))


def runs_junit(outcomes):
    return junit_of(document_of(outcomes))


def annotate_github(outcomes):
    publish.annotate_github(document_of(outcomes))
