"""Each test is run by .ci/run or .ci/nightly. ctest runs these checks as structure/jobs."""
import itertools
import pathlib
import re
import subprocess

from harness import ROOT


def found_in(path, pattern):
    return re.findall(pattern, pathlib.Path(ROOT, path).read_text(encoding="utf-8"), re.M)


def test_a_job_selects_each_combination_of_markers():
    assert found_in(".ci/run", r"^stage .* tools/test$")
    # Without --slow, which only slow_pytest passes, no expression selects a slow test.
    selections = ["quick and not slow", *(f"({text}) and not slow" for text in found_in(".ci/run", r"run_pytest \w+ '(.*)'$"))]
    selections += found_in(".ci/nightly", r"^ +stage .* slow_pytest '(.*)'$")
    markers = found_in(".pytest.ini", r"^    (\w+).*:")
    for values in itertools.product([False, True], repeat=len(markers)):
        marked = dict(zip(markers, values))
        assert any(eval(text, {}, marked) for text in selections), f"no job runs a test with {marked}"


def test_the_list_of_nightly_tests_names_only_tests_that_exist():
    listed = found_in("tests/nightly.txt", r"^[^#].*")
    done = subprocess.run([f"{ROOT}/tools/pytest", "--collect-only", "-q", "-m", "nightly"], cwd=ROOT, capture_output=True, text=True, check=True)
    assert sorted(line for line in done.stdout.splitlines() if "::" in line) == sorted(listed)


def test_the_workflow_runs_each_part_of_the_night():
    parts = found_in(".ci/nightly", r"^part_(\w+)\(\)")
    assert found_in(".ci/nightly", r"\|\| parts=\((.*)\)") == [" ".join(parts)]
    assert found_in(".github/workflows/nightly.yml", r"part: \[(.*)\]") == [", ".join(parts)]


def test_a_release_is_checked_and_built_before_it_is_published():
    assert found_in(".github/workflows/release.yml", r"run: (tools/\w+(?: [a-z]+)?|gh release create)") == [
        "tools/publish check", "tools/prepare", "tools/package", "tools/publish push", "gh release create"]
    assert found_in(".github/workflows/release.yml", r"^  (\w+):\n    needs: (\w+)") == [("publish", "package")]
