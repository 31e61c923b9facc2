"""The runner of guides must notice a wrong document."""
import pytest

from harness.documents import Terminal

pytestmark = pytest.mark.xdist_group("port_4001")

PAGE = """# Title

## 1. Prepare

```sh
# not a heading
name=rex
sleep 1000 &
cat > file <<END
$ one
END
```

## 2. Check

   ```console
   $ echo $name \\
       took 12 ms
   rex took 3.5 s
   $ cat file; seq 5
   …one
   …
   5
   ```

<!-- test: retry -->
```console
$ echo >> lines; wc -l < lines
3
```

<!-- test: skip -->
```sh
false
```
"""


@pytest.fixture
def follow(own_network, tmp_path, monkeypatch):
    def run(text, *headings):
        (page := tmp_path / "page.md").write_text(text)
        terminal.follow(page, *headings)
        return page.read_text()

    monkeypatch.delenv("RQ_RECORD", raising=False)
    with Terminal(tmp_path) as terminal:
        yield run


def test_correct_page(follow):
    follow(PAGE, "Prepare", "Check")


@pytest.mark.parametrize(("old", "new"), [("rex took", "tom took"), ("   5\n", "   4\n"), ("name=rex", "false\nname=rex")])
def test_wrong_page(follow, old, new):
    with pytest.raises(AssertionError, match=r"the document shows|ended with 1"):
        follow(PAGE.replace(old, new))


def test_recording(follow, monkeypatch):
    monkeypatch.setenv("RQ_RECORD", "1")
    assert follow("```console\n$ seq 2\n$ echo a\nb\n```\n") == "```console\n$ seq 2\n1\n2\n$ echo a\na\n```\n"
