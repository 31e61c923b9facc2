"""A running node that is removed behind a load balancer (reference/cluster.md, "Removal")."""
import concurrent.futures
import time

import pytest

from harness import eventually


@pytest.mark.parametrize("removed", ["follower", "leader"])
def test_a_node_serves_until_its_clients_have_left(cluster, removed):
    """The checks are too few and too irregular to be those of a known balancer, and writes arrive long after the first has failed."""
    nodes = cluster.three_by_join()
    node = nodes[0 if removed == "leader" else 2]
    node.execute("CREATE TABLE t(a)")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        removal = pool.submit(nodes[1].request, "DELETE", "/remove", {"id": node.name}, 30)
        eventually(lambda: not node.ready(), "the node reports that it is not ready")
        for _ in range(25):
            node.execute("INSERT INTO t VALUES(1)")
            time.sleep(0.1)
        assert removal.result().status == 200
    assert node.name not in nodes[1].members()
