"""The users of a node share its tickets for the console."""
import contextlib


def test_a_user_displaces_only_their_own_oldest_tickets(cluster):
    users = [{"username": name, "password": "p", "perms": ["ui"]} for name in "ab"]
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready"]}, *users))
    with contextlib.closing(node.client(10)) as client:
        def take(user, count):
            return [client.request("POST", "/console/tickets", user=user).json()["ticket"] for _ in range(count)]

        def are_unused(user, tickets):
            return [client.request("DELETE", f"/console/tickets/{each}", user=user).status == 200 for each in tickets]

        early, many, late = take("a:p", 2), take("b:p", 300), take("a:p", 2)
        assert are_unused("a:p", early + late) == [True] * 4
        assert are_unused("b:p", many) == [False] * 48 + [True] * 252
