"""The output of tools/cases: the title of each case, and each assertion with its values."""
import pytest


@pytest.fixture(autouse=True)
def title(request, pytestconfig):
    if pytestconfig.getini("enable_assertion_pass_hook"):
        print("\ncase {}: {}".format(*request.node.get_closest_marker("case").args))


def pytest_assertion_pass(item, orig, expl):
    """Called only with enable_assertion_pass_hook. Assertions of the library are not printed."""
    if orig.splitlines()[0] in item.path.read_text(encoding="utf-8"):
        print(f"  ok  {' '.join(orig.split()):.200}\n      {expl.splitlines()[0]:.300}")
