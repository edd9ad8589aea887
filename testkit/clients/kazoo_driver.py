"""Runs kazoo sessions on commands from standard input. e2e/lab/src/lab/drivers.rs describes the protocol."""

import os
import sys
import threading
import time
from functools import partial

from kazoo.client import KazooClient
from kazoo.handlers.utils import AsyncResult
from kazoo.protocol.states import EventType, KazooState, WatchedEvent
from kazoo.recipe.lock import Lock
from kazoo.retry import KazooRetry

STATES = {KazooState.CONNECTED: "connected", KazooState.SUSPENDED: "disconnected", KazooState.LOST: "expired"}


def report(client: str, event: str) -> None:
    os.write(1, f"{time.time_ns() // 1_000_000} {client} {event}\n".encode())


def connect(client: str, hosts: str, timeout_ms: int) -> KazooClient:
    retry = KazooRetry(max_tries=-1, max_delay=1)
    zk = KazooClient(hosts, timeout=timeout_ms / 1000, randomize_hosts=False, connection_retry=retry)
    zk.add_listener(lambda state: report(client, STATES[state]))
    zk.start_async()
    return zk


def submit(zk: KazooClient, verb: str, path: str, number: int) -> AsyncResult:
    if verb in ("create", "lock"):
        return zk.create_async(path, ephemeral=verb == "lock")
    if verb == "set":
        return zk.set_async(path, bytes(number))
    if verb == "read":
        return zk.exists_async(path)
    if verb == "get":
        return zk.get_async(path)
    if verb == "multi":
        multi = zk.transaction()
        for _ in range(number):
            multi.set_data(path, b"")
        return multi.commit_async()
    raise ValueError(verb)


def report_result(client: str, request: str, result: AsyncResult) -> None:
    # A failed multi returns its errors as values.
    ok = result.successful() and not (isinstance(result.value, list) and isinstance(result.value[0], Exception))
    report(client, f"{'ok' if ok else 'failed'} {request}")


def report_version(client: str, request: str, result: AsyncResult) -> None:
    report(client, f"ok {request} {result.get().version}" if result.successful() else f"failed {request}")


def report_change(client: str, event: WatchedEvent) -> None:
    if event.type == EventType.CHANGED:
        report(client, "changed")


def acquire(zk: KazooClient, client: str, request: str, path: str) -> None:
    Lock(zk, path).acquire()
    report(client, f"ok {request}")


def close(zk: KazooClient, client: str, request: str) -> None:
    zk.stop()
    zk.close()
    report(client, f"ok {request}")


def main() -> None:
    sessions = {}
    for line in sys.stdin:
        client, request, verb, target, number = line.split()
        if verb == "open":
            sessions[client] = connect(client, target, int(number))
        elif verb == "close":
            threading.Thread(target=close, args=(sessions.pop(client), client, request)).start()
        elif verb == "acquire":
            threading.Thread(target=acquire, args=(sessions[client], client, request, target)).start()
        elif verb == "update":
            submit(sessions[client], "set", target, int(number)).rawlink(partial(report_version, client, request))
        elif verb == "watch":
            result = sessions[client].exists_async(target, partial(report_change, client))
            result.rawlink(partial(report_result, client, request))
        else:
            submit(sessions[client], verb, target, int(number)).rawlink(partial(report_result, client, request))
    os._exit(0)


main()
