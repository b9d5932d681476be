"""The screens, pages and tests for CI of ``explore`` and ``fuzz``."""

import xml.etree.ElementTree as ET

from quorumquake.reports.document.junit import junit_of
from quorumquake.reports.document.page import page_of
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.explore.rounds_views import rounds_document
from quorumquake.reports.fuzz.views import fuzz_document


def rounds_text(summary, *, details=False):
    return screen_text(rounds_document(summary), details=details)


def rounds_page(summary):
    return page_of(rounds_document(summary))


def rounds_suite(summary):
    return ET.fromstring(junit_of(rounds_document(summary)))


def fuzz_text(result, *, can_resume=False, details=False):
    return screen_text(fuzz_document(result, can_resume=can_resume), details=details)


def fuzz_page(result):
    return page_of(fuzz_document(result))


def fuzz_suite(result):
    return ET.fromstring(junit_of(fuzz_document(result)))
