"""A program at a terminal, and what its screen shows."""
import fcntl
import os
import pty
import re
import select
import struct
import termios
import time
import unicodedata

SEQUENCE = re.compile(r"\x1b\[([0-9;?]*)([A-Za-z])")
LIMIT_S = 20


def width(character):
    if unicodedata.combining(character):
        return 0
    return 2 if unicodedata.east_asian_width(character) in "WF" else 1


class Screen:
    """Rows of cells; a wide character has an empty cell after it. Colours are kept separately, as the digits of ESC[…m."""

    def __init__(self, columns):
        self.columns, self.rows, self.colors, self.row, self.column, self.color = columns, [[]], [[]], 0, 0, ""

    def put(self, character):
        if self.column + width(character) > self.columns:
            self.row, self.column = self.row + 1, 0
        while len(self.rows) <= self.row:
            self.rows.append([])
            self.colors.append([])
        cells, colors = self.rows[self.row], self.colors[self.row]
        while len(cells) < self.column + 2:
            cells.append(" ")
            colors.append("")
        cells[self.column], colors[self.column] = character, self.color
        if width(character) == 2:
            cells[self.column + 1] = ""
        self.column += width(character)

    def control(self, parameters, letter):
        number = int(parameters) if parameters.isdigit() else 0
        if letter == "m":
            self.color = "" if number == 0 and ";" not in parameters else parameters
        elif letter == "G":
            self.column = max(number, 1) - 1
        elif letter in "CD":
            self.column = max(0, self.column + (max(number, 1) if letter == "C" else -max(number, 1)))
        elif letter in "AB":
            self.row = max(0, self.row + (max(number, 1) if letter == "B" else -max(number, 1)))
        elif letter in "KJ":
            while len(self.rows) <= self.row:
                self.rows.append([])
                self.colors.append([])
            del self.rows[self.row][self.column:], self.colors[self.row][self.column:]
            if letter == "J":
                del self.rows[self.row + 1:], self.colors[self.row + 1:]
        elif letter == "H":
            self.row = self.column = 0

    def feed(self, text):
        at = 0
        while at < len(text):
            sequence = SEQUENCE.match(text, at)
            if sequence:
                self.control(*sequence.groups())
                at = sequence.end()
                continue
            c = text[at]
            at += 1
            if c == "\n":
                self.row += 1
            elif c == "\r":
                self.column = 0
            elif c == "\b":
                self.column = max(0, self.column - 1)
            elif c >= " ":
                self.put(c)

    def text(self):
        return "\n".join("".join(cells).rstrip() for cells in self.rows)


class Terminal:
    """The program sees standard input, output and errors as one terminal."""

    def __init__(self, command, env=None, columns=100, rows=40, folder=None):
        self.screen, self.raw, self.status = Screen(columns), b"", None
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            fcntl.ioctl(0, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))
            os.environ.update({"TERM": "xterm", **(env or {})})
            if folder:
                os.chdir(folder)
            os.execv(command[0], command)

    def read(self, wait_s):
        """What comes within that time; None: the program has closed the terminal"""
        if not select.select([self.fd], [], [], wait_s)[0]:
            return b""
        try:
            new = os.read(self.fd, 1 << 16)
        except OSError:
            return None
        self.raw += new
        self.screen.feed(new.decode(errors="replace"))
        return new

    def until(self, enough, what="the screen"):
        """Read until enough(self) holds, and nothing more comes for a moment."""
        end = time.monotonic() + LIMIT_S
        while True:
            if enough(self) and not self.read(0.05):
                return self
            if time.monotonic() > end:
                raise TimeoutError(f"{what} is not reached:\n{self.screen.text()}")
            if self.read(0.05) is None and not enough(self):
                raise TimeoutError(f"the program ended before {what}:\n{self.screen.text()}")

    def shows(self, text):
        return self.until(lambda t: t.screen.text().rstrip().endswith(text.rstrip()), repr(text))

    def type(self, keys):
        os.write(self.fd, keys.encode())
        return self

    def end(self):
        """Wait for the end of the program; returns its exit status."""
        end = time.monotonic() + LIMIT_S
        while self.read(0.1) is not None:
            if time.monotonic() > end:
                raise TimeoutError(f"the program does not end:\n{self.screen.text()}")
        os.close(self.fd)
        self.status = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        return self.status
