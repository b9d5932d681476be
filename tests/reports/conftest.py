from tests.support.check_here import check_here  # noqa: F401 (it applies to all tests of this folder)
