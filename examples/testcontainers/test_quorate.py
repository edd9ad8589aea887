"""A test with its own Quorate server. Build the image first: docker build -t quorate ."""

from collections.abc import Iterator

import pytest
from kazoo.client import KazooClient
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import HealthcheckWaitStrategy


@pytest.fixture
def client() -> Iterator[KazooClient]:
    container = DockerContainer("quorate").with_exposed_ports(2181)
    with container.waiting_for(HealthcheckWaitStrategy()) as server:
        kazoo = KazooClient(f"{server.get_container_host_ip()}:{server.get_exposed_port(2181)}")
        kazoo.start()
        yield kazoo
        kazoo.stop()
        kazoo.close()


def test_lock_has_one_holder(client: KazooClient) -> None:
    with client.Lock("/orders/lock"):
        assert not client.Lock("/orders/lock").acquire(blocking=False)
    assert client.Lock("/orders/lock").acquire(blocking=False)
