"""Many light clients. Each writes every other second, and every tenth one holds a lock.

Arguments: connect string, number of clients. Ends when standard input does, with one line of JSON.
Its list `lost` has the disconnects of the lock holders only.
"""

import json
import sys
import threading
import time
from collections.abc import Callable

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss
from kazoo.protocol.states import KazooState

ROUND_S = 2.0
stop = threading.Event()
lost: list[tuple[float, int]] = []
errors: list[str] = []


def listener(number: int, holds_lock: bool) -> Callable[[str], None]:
    def listen(state: str) -> None:
        if stop.is_set():
            return
        if state == KazooState.LOST:
            errors.append(f"the session of client {number} expired")
        elif state == KazooState.SUSPENDED and holds_lock:
            lost.append((time.time() * 1000, 0))

    return listen


def connect(hosts: str, number: int) -> KazooClient:
    client = KazooClient(hosts=hosts, timeout=30)
    client.start(timeout=60)
    holds_lock = number % 10 == 0
    client.add_listener(listener(number, holds_lock))
    client.ensure_path(f"/kazoo-crowd-{number}")
    if holds_lock:
        client.Lock(f"/kazoo-crowd-{number}").acquire(timeout=60)
    return client


def wait_for_end_of_input() -> None:
    sys.stdin.read()
    stop.set()


def main() -> None:
    clients = [connect(sys.argv[1], number) for number in range(int(sys.argv[2]))]
    print("ready", flush=True)
    threading.Thread(target=wait_for_end_of_input).start()
    operations, turn = 0, 0
    while not stop.wait(ROUND_S / len(clients)):
        turn = (turn + 1) % len(clients)
        try:
            clients[turn].set(f"/kazoo-crowd-{turn}", b"")
            operations += 1
        except ConnectionLoss:
            continue
    for client in clients:
        client.stop()
    print(json.dumps({"operations": operations, "events": 0, "lost": lost, "errors": errors[:20]}))


main()
