"""`.web` (docs/reference/shell.md)."""
import os
import subprocess

from harness import program


def test_the_browser_gets_the_url_without_credentials(cluster):
    users = {"username": "ann", "password": "secret", "perms": ["ui"]}, {"username": "*", "perms": ["ready", "status"]}
    node = cluster.start(flags=cluster.credentials("users.json", *users))
    url = f"http://127.0.0.1:{node.http}/console/"

    def web(*options, **variables):
        env = {name: value for name, value in os.environ.items() if name not in ("BROWSER", "DISPLAY", "WAYLAND_DISPLAY")}
        return subprocess.run([program("rqlite"), "-p", str(node.http), *options, "-e", ".web"], env=env | variables,
                              capture_output=True, text=True, check=False, timeout=60)

    assert web("-u", "ann:secret", BROWSER="echo browser").stdout.splitlines() == [f"Opening the rqlite web console at {url}", f"browser {url}"]
    assert web("-u", "ann:secret").stdout == f"There is no display for a browser. The web console is at {url}\n"
    refused = web(BROWSER="echo browser")
    assert refused.returncode != 0
    assert "browser" not in refused.stdout
