"""Runs the commands that documents show.

    with Terminal(tmp_path) as terminal:
        terminal.follow("docs/use/security.md")                 # the whole page
        terminal.follow("docs/use/backups.md", "Create a key")  # or some of its sections

Terminal types all commands into one bash, so variables, functions, jobs and the directory last. It reads two kinds of blocks:

    ```sh        only commands. They must succeed, and their output is ignored.
    ```console   commands after "$ ", each followed by its output (stdout and stderr). A command continues after a backslash,
                 in a here-document, and until bash finds it complete. The output of a command that ends with & is ignored.

In shown output, … stands for any text, also of several lines. Times, durations, ids of 16 or more hexadecimal digits and the amount
of white space may differ. Tables are shown as on a terminal; in a pipe, as here, the shell also draws a line between
their rows. A comment on the line before a block changes the rules, for example <!-- test: retry, numbers -->:

    skip      the block is not run
    retry     each command is repeated until it has the shown output
    numbers   all numbers, and ranges such as "2 to 7", may differ
    fails     the exit status need not be 0

With RQ_RECORD=1 in the environment, output that differs is written into the document."""
import contextlib
import dataclasses
import os
import pathlib
import re
import signal
import socket
import subprocess
import textwrap
import time

from .node import REPORTS, ROOT, program
from .wait import until


def examples_of(heading):
    """The blocks of commands in the one section of the guides that has this heading."""
    guides = "\n## \n".join(path.read_text(encoding="utf-8") for path in pathlib.Path(ROOT, "docs", "use").glob("*.md"))
    _, rest = guides.split(f"\n## {heading}\n")
    return examples_in(rest.split("\n## ")[0])


def examples_in(section):
    """The blocks of commands: those without a language."""
    return [textwrap.dedent(text) for language, text in re.findall(r"^ *```(\w*)\n(.*?)^ *```$", section, re.M | re.S) if not language]


def ports_are_free():
    with contextlib.suppress(OSError):
        for port in range(4001, 4007):
            socket.create_server(("127.0.0.1", port)).close()
        return True
    return False


class Shell:
    """Runs commands in a home directory, with rqlited and rqlite in PATH. Its nodes are stopped at the end of the `with` block."""

    def __init__(self, home):
        assert ports_are_free(), "one of the ports 4001 to 4006, which these commands name, is taken"
        self.home, self.group = home, None
        (home / "bin").mkdir()
        for name in ("rqlited", "rqlite"):
            (home / "bin" / name).symlink_to(program(name))
        self.options = {"cwd": home, "env": dict(os.environ, HOME=str(home), PATH=f"{home}/bin:{os.environ['PATH']}")}

    def start(self, commands):
        """Commands that leave nodes in the background."""
        script = commands + "\ntrap '' TERM; wait"  # the shell ends after the nodes, when their ports are free
        with open(self.home / "log", "ab") as log:
            self.group = subprocess.Popen(["bash", "-c", script], stdout=log, stderr=log, start_new_session=True, **self.options)

    def run(self, commands, check=True, limit_s=60):
        done = subprocess.run(["bash", "-e", "-o", "pipefail", "-c", commands], capture_output=True, text=True, timeout=limit_s, **self.options)
        assert done.returncode == 0 or not check, f"{commands}\nended with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def wait_for(self, commands, accept):
        until(lambda: accept(self.run(commands, check=False)), lambda: f"{commands}\nprints {self.run(commands, check=False)}", 40)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        if self.group:
            os.killpg(self.group.pid, signal.SIGTERM)
            try:
                self.group.wait(30)
                until(ports_are_free, "the nodes exit")
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(self.group.pid, signal.SIGKILL)
            self.group = None
            log = (self.home / "log").read_text(errors="replace")
            print(log[-3000:])
            assert not any(report in log for report in REPORTS)


BLOCK = re.compile(r"^(?: *<!-- test: (?P<options>[^\n]*) -->\n+)?(?P<indent> *)```(?P<language>\w*)[^\n]*\n(?P<text>.*?)^ *```$", re.M | re.S)
VARYING = re.compile(r"\d{4}[-/]\d\d[-/]\d\d[T ][\d:.]+Z?|\b(?=\d*[a-f]|\d{16}\b)[0-9a-f]{16,}\b|\b\d[\d.]* ?(?:ns|µs|us|ms|s|sec)\b")


@dataclasses.dataclass
class Step:
    command: str
    options: set
    output: str | None = None  # None: the document does not show it
    end: int = 0               # the offset in the document at which the output ends
    indent: str = ""


def is_complete(command):
    return not command.endswith("\\\n") and not subprocess.run(["bash", "-n"], input=command, capture_output=True, text=True).stderr


def steps_in(block):
    options = set(re.findall(r"\w+", block["options"] or ""))
    assert options <= {"skip", "retry", "numbers", "fails"}, options
    steps, offset, complete = [], block.start("text"), True
    for indented in block["text"].splitlines(keepends=True):
        line = indented.removeprefix(block["indent"])
        offset += len(indented)
        if not complete:
            steps[-1].command += line
        elif block["language"] == "sh":
            steps.append(Step(line, options))
        elif line.startswith("$ "):
            steps.append(Step(line[2:], options, "", indent=block["indent"]))
        else:
            steps[-1].output += indented
        steps[-1].end = offset
        complete = bool(steps[-1].output) or is_complete(steps[-1].command)
    assert complete, f"bash cannot parse {steps[-1].command}"
    return steps


def steps_of(path, heading=None):
    """The steps of a document, or of its section with this heading, including the subsections. path: from the root of the tree."""
    text = pathlib.Path(ROOT, path).read_text(encoding="utf-8")
    span = (0, len(text))
    if heading:
        prose = BLOCK.sub(lambda block: " " * len(block[0]), text)
        section = re.search(rf"^(#+) (?:\d+\. )?{re.escape(heading)}\n.*?(?=^(?!\1#)#+ |\Z)", prose, re.M | re.S)
        assert section, f"{path} has no heading {heading}"
        span = section.span()
    blocks = [b for b in BLOCK.finditer(text, *span) if b["language"] in ("sh", "console") and b["options"] != "skip"]
    assert blocks, f"{path} has no commands in {heading or 'any section'}"
    return [step for block in blocks for step in steps_in(block)]


def commands_of(path, heading=None):
    """The same commands as one script, for tests that check the result themselves."""
    return "".join(step.command for step in steps_of(path, heading))


def as_on_a_terminal(text):
    """Keeps the first two lines and the last line of each table of the shell, and removes its other lines."""
    def table(match):
        lines = match[0].splitlines(keepends=True)
        return "".join(lines[:3] + [line for line in lines[3:-1] if not line.lstrip().startswith("+")] + lines[3:][-1:])
    return re.sub(r"^( *\+[-+]+\n)(?: *\|.*\n\1)+", table, text, flags=re.M)


def shows(step, printed):
    def normalized(text):
        text = VARYING.sub("0", text)
        if "numbers" in step.options:
            text = re.sub(r"\d+( to \d+)?", "0", text)
        return " ".join(text.split())

    if step.output is None or step.command.rstrip().endswith("&"):
        return True
    return bool(re.fullmatch(".*".join(re.escape(normalized(part)) for part in step.output.split("…")), normalized(printed)))


class Terminal(Shell):
    """Follows documents as a reader does. The comment of this module has the rules."""

    def __init__(self, home):
        super().__init__(home)
        self.files, self.count = home / ".terminal", 0
        self.files.mkdir()
        with open(home / "log", "ab") as log:
            self.group = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0, start_new_session=True,
                                          **self.options)
        self.type("shopt -s expand_aliases; trap : TERM")

    def type(self, command, limit_s=120):
        """Returns the exit status and the output."""
        self.count += 1
        script, output, status = (self.files / f"{self.count}.{suffix}" for suffix in ("sh", "log", "status"))
        script.write_text(command)
        self.group.stdin.write(f". '{script}' </dev/null >'{output}' 2>&1; echo $? >'{status}'\n".encode())
        code = until(status.read_text, f"the end of {command}", limit_s, (FileNotFoundError,))
        return int(code), output.read_text(errors="replace")

    def check(self, step, record=False):
        """Runs one step, and returns its output."""
        end = time.monotonic() + (10 if record else 60)
        while True:
            status, printed = self.type(step.command)
            printed = as_on_a_terminal(printed)
            succeeded = status == 0 or "fails" in step.options
            if (succeeded and shows(step, printed)) or "retry" not in step.options or time.monotonic() > end:
                break
            time.sleep(0.2)
        assert succeeded, f"$ {step.command}ended with {status}:\n{printed}"
        assert record or shows(step, printed), f"$ {step.command}printed:\n{printed}\nbut the document shows:\n{step.output}"
        return printed

    def follow(self, path, *headings):
        """Runs a document, or its sections with these headings (without their numbers). Returns all output."""
        document, outputs = pathlib.Path(ROOT, path), []
        for heading in headings or [None]:
            shift = 0  # how much longer the recorded outputs have made the document
            for step in steps_of(path, heading):
                outputs.append(self.check(step, record="RQ_RECORD" in os.environ))
                if not shows(step, outputs[-1]):
                    new = "".join(f"{step.indent}{line}".rstrip() + "\n" for line in outputs[-1].splitlines())
                    text, end = document.read_text(encoding="utf-8"), step.end + shift
                    document.write_text(text[:end - len(step.output)] + new + text[end:], encoding="utf-8")
                    shift += len(new) - len(step.output)
        return "".join(outputs)

    def stop(self):
        if self.group:
            with contextlib.suppress(BrokenPipeError), self.group.stdin as keyboard:
                keyboard.write(b"trap '' TERM; wait\n")
            super().stop()
            for path in [*self.home.glob("*.log"), *self.home.glob("*/*.log")]:
                text = path.read_text(errors="replace")
                assert not any(report in text for report in REPORTS), text
