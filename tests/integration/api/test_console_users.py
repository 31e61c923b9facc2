"""The console and its users, in a browser: signing in and out, and what each is offered."""
import json
import pathlib
import signal

import pytest

from harness import until
from harness.browser import Browser

pytestmark = pytest.mark.needs("chromium", "chromedriver")

USERS = [{"username": name, "password": "tiger", **rights} for name, rights in {
    "root": {"perms": ["all"]},
    "reader": {"perms": ["query"]},
    "o'brien; x": {"default_database": "acme", "databases": {"acme": ["all"]}},
    "ci": {"databases": {"test-*": ["all", "databases"], "acme": ["query"]}},
    "keeper": {"perms": ["databases"]},
}.items()] + [{"username": "*", "perms": ["ui", "ready"]}]
STORED = "return JSON.stringify([{...localStorage}, {...sessionStorage}, location.href, document.querySelector('.editor textarea')?.value])"


class Site:
    def __init__(self, cluster, page):
        self.page, self.file = page, cluster.write_json("users.json", USERS)
        self.node = cluster.start("site", flags=["-auth", self.file])
        for name in "acme", "test-1":
            assert self.node.request("PUT", f"/databases/{name}", user="root:tiger").status == 201

    def enter(self, user, password="tiger"):
        self.page.type("dialog input[name=username]", user)
        self.page.type("dialog input[name=password]", password)
        self.page.keys("Enter")

    def sign_in(self, user):
        self.page.click("=Sign in…")
        self.enter(user)
        self.page.wait("=Sign out")

    def run(self, sql):
        self.page.click("=SQL")
        self.page.type(".editor textarea", sql)
        self.page.keys("Control", "Enter")

    def buttons(self):
        self.page.click("nav [href='#databases']")
        self.page.wait(".databases tbody a")
        return self.page.run("return [...document.querySelectorAll('.databases button')].filter((e) => !e.hidden).map((e) => e.ariaLabel ?? e.innerText)")


@pytest.fixture(scope="module")
def shared_site(shared_cluster):
    with Browser() as page:
        page.size(1280, 800)
        yield Site(shared_cluster, page)


@pytest.fixture
def site(shared_site):
    shared_site.page.go(f"http://localhost:{shared_site.node.http}/console/")
    yield shared_site
    shared_site.page.run("sessionStorage.clear()")
    assert [each for each in shared_site.page.log() if "Failed to load resource" not in each] == []


def test_the_node_says_what_a_user_may_do(cluster):
    def allowed(actions):
        return {name for name, is_allowed in actions.items() if is_allowed}

    node = cluster.start(flags=cluster.credentials("users.json", *USERS))
    assert node.request("GET", "/console/access/", user="root:wrong").status == 401
    assert allowed(node.request("GET", "/console/access/").json()["default"]) == set()
    assert node.request("GET", "/console/access/", user="o'brien; x:tiger").json()["default_database"] == "acme"
    answer = node.request("GET", "/console/access/acme,other,test-2", user="ci:tiger").json()
    assert allowed(answer["cluster"]) == {"create", "restoreDropped"}
    assert [allowed(each) for each in answer["named"]] == [{"query"}, set(), set(answer["default"])]


@pytest.mark.slow
def test_a_user_signs_in_although_everyone_has_ui_and_leaves_nothing(site):
    page = site.page
    page.click("=Sign in…")
    site.enter("root", "wrong")
    page.wait_text("dialog .error", "wrong")
    site.enter("root")
    page.wait("=Sign out")
    site.run("BEGIN; SELECT 'swordfish'")
    page.wait_text(".results", "swordfish")
    page.until(lambda: "swordfish" in page.run("return sessionStorage.getItem('rqlite-sql') ?? ''"), "the stored text")
    assert "swordfish" not in page.run("return JSON.stringify({...localStorage})")  # the tab may be closed without signing out
    page.click("=Sign out")
    site.sign_in("reader")
    page.click("=SQL")
    page.wait(".editor textarea")
    assert "swordfish" not in page.run(STORED)
    until(lambda: not site.node.request("GET", "/db/running", user="root:tiger").json().get("transactions"), "the end of the transaction")


@pytest.mark.slow
def test_a_changed_password_asks_for_the_new_one(site):
    site.sign_in("reader")
    pathlib.Path(site.file).write_text(json.dumps([{**each, "password": "lion"} if each["username"] == "reader" else each for each in USERS]))
    site.node.process.send_signal(signal.SIGHUP)
    until(lambda: site.node.request("GET", "/db/query", user="reader:lion").status == 200, "the new password")
    site.run("SELECT 6 * 7")
    site.page.wait_text("dialog", "Sign in again")
    site.enter("reader", "lion")
    site.page.wait_text(".results", "42")
    site.page.click("=Connect")
    site.page.wait_text(".connect", "libsql")
    assert "mount" not in site.page.text(".connect")
    assert "rqlite run" not in site.page.text(".connect")


@pytest.mark.slow
def test_buttons_and_lines_follow_the_permissions(site):
    page = site.page
    site.sign_in("o'brien; x")
    assert site.buttons() == ["Back up acme", "Restore acme"]
    page.click("[aria-label='Restore acme']")
    page.wait_text("dialog h2", "acme")
    page.click("=Cancel")
    page.click("=Connect")
    page.wait_text(".connect", '"/data/acme.db"')
    assert "rqlite -u 'o'\\''brien; x' " in page.text(".connect")
    page.click("=Sign out")
    site.sign_in("ci")
    verbs = "Drop", "Rename", "Fork", "Settings", "Back up", "Restore"
    assert site.buttons() == ["New database…", "Restore a dropped one…", *(f"{verb} test-1" for verb in verbs)]
    page.click("=Sign out")
    site.sign_in("keeper")
    assert site.buttons() == ["New database…", "Drop acme", "Rename acme", "Drop test-1", "Rename test-1"]
