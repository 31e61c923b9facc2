#!/usr/bin/env python3
"""Types a session at a terminal and prints what its screen shows, with colours: the source of docs/use/shell-session.ansi.

    tools/bench/shell_capture.py PATH/TO/rqlited PATH/TO/rqlite >docs/use/shell-session.ansi"""
import os
import sys

from harness import Cluster
from harness.terminal import Terminal

KEYS = [".mo\tb\t\n", "SEL\t* FROM pe\tWHERE n\t", "ame IS NOT NULL -- two rows\n",
        ".expl\tSELECT * FROM pets WHERE id = 7\n", "SELECT * FROM pets WHERE name = 'open quote", "\x03", "\x04"]


def ansi(screen, port):
    """The screen as text, with the colours that it has"""
    lines = []
    for cells, colors in zip(screen.rows, screen.colors):
        line, now = "", ""
        for cell, color in zip(cells, colors):
            if cell and color != now:
                line += "\x1b[0m" if not color else f"\x1b[{color}m"
                now = color
            line += cell
        lines.append(line.rstrip() + ("\x1b[0m" if now else ""))
    return "\n".join(lines).replace(str(port), "4001")


def main():
    daemon, shell = map(os.path.abspath, sys.argv[1:3])
    with Cluster(daemon) as cluster:
        node = cluster.start("1")
        node.execute("CREATE TABLE pets (id INTEGER PRIMARY KEY, name TEXT, born REAL)")
        node.execute("INSERT INTO pets(name, born) VALUES('rex', 2019.5), ('日本', NULL)")
        t = Terminal([shell, "-p", str(node.http), "--no-history"], {"HOME": cluster.root}, columns=90)
        t.until(lambda t: t.screen.text().endswith("> ") or t.screen.text().endswith(">"))
        for keys in KEYS:
            for key in keys:
                t.type(key).until(lambda _: True)
        t.end()
        print(ansi(t.screen, node.http))
        node.terminate()


if __name__ == "__main__":
    main()
