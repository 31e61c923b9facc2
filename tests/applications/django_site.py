"""Django with its stock SQLite backend and the files db.sqlite3 and other.sqlite3. It takes the commands of manage.py, and two more:

    work NAME COUNT   adds groups in the admin, and prints a line for each
    pages SECONDS     prints how often per second it has shown the list of groups"""
import sys
import time

import django
from django.core.management import execute_from_command_line
from django.test import Client

import django_settings

database = {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3", "OPTIONS": {"transaction_mode": "IMMEDIATE", "timeout": 30}}
django_settings.configure(database, other={**database, "NAME": "other.sqlite3"})
browser = Client()


def request(target, form=None):
    """A COMMIT fails if another client has written first after a change of leader."""
    for attempt in range(3):
        try:
            return browser.post(target, form) if form else browser.get(target)
        except django.db.OperationalError as error:
            assert str(error) in ("database is locked", "abort due to ROLLBACK"), error
            assert attempt < 2, error
        finally:
            django.db.connection.close()  # as a server does after each request
    return None


if sys.argv[1] in ("work", "pages"):
    assert request("/admin/login/", {"username": "root", "password": "password"}).status_code == 302
if sys.argv[1] == "work":
    for number in range(int(sys.argv[3])):
        assert request("/admin/auth/group/add/", {"name": f"{sys.argv[2]} {number}", "permissions": [1, 2]}).status_code == 302
        print(number, flush=True)
elif sys.argv[1] == "pages":
    request("/admin/auth/group/")
    began, count = time.monotonic(), 0
    while time.monotonic() - began < float(sys.argv[2]):
        count += request("/admin/auth/group/").status_code == 200
    print(count / (time.monotonic() - began))
else:
    execute_from_command_line()
