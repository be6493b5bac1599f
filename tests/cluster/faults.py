"""What faults do to machines and nodes, until they end.

Nodes that come back have been started then, and not more.
"""

from __future__ import annotations

import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress

from network import CUTS
from node import Node
from schedule import (
    DEAD_ROUTES,
    FULL_DISK,
    FULL_DISKS,
    HUNG_DISK,
    LOSS,
    MOVE,
    MOVES,
    OLD_DISK,
    PAUSE,
    ROLLING_REBOOTS,
    SLOW_DISK,
    WRONG_CLOCK,
    Fault,
)
from service import RESTART_PAUSE, Service

# Added to each sync, until the fault ends
SYNC_DELAYS = {SLOW_DISK: "50ms", HUNG_DISK: "1000s"}
END_LIMIT = 10.0
DAY = 86400


def afflicted(service: Service, victims: list[Node], fault: Fault) -> AbstractContextManager[None]:
    """Has nodes suffer from a fault, until the end of the block."""
    effect = cut if fault.kind in CUTS else EFFECTS.get(fault.kind, without_power)
    return effect(service, victims, fault)


@contextmanager
def cut(service: Service, victims: list[Node], fault: Fault) -> Iterator[None]:
    """Damages the links of a node."""
    others = [node.machine for node in service.running if node not in victims]
    CUTS[fault.kind](service.network, victims[0].machine, others)
    try:
        yield
    finally:
        service.network.heal()


@contextmanager
def pause(_service: Service, victims: list[Node], _fault: Fault) -> Iterator[None]:
    """Has a node stand still."""
    victims[0].signal(signal.SIGSTOP)
    try:
        yield
    finally:
        victims[0].signal(signal.SIGCONT)


@contextmanager
def without_power(_service: Service, victims: list[Node], fault: Fault) -> Iterator[None]:
    """Ends nodes at once. They start again one after the other, unless they are lost."""
    for node in victims:
        node.signal(signal.SIGKILL)
    for node in victims:
        node.kill()
    yield
    if fault.kind != LOSS:
        for node in victims:
            node.start()
            time.sleep(fault.pause)


@contextmanager
def rolling_reboots(_service: Service, victims: list[Node], _fault: Fault) -> Iterator[None]:
    """Has nodes start again one after the other."""
    for node in victims:
        node.stop()
        node.start()
    yield


@contextmanager
def earlier_disk(_service: Service, victims: list[Node], _fault: Fault) -> Iterator[None]:
    """Replaces the files of a node by those that it had at the beginning."""
    victim = victims[0]
    copy = victim.copy_disk()
    yield
    victim.kill()
    victim.put_back(copy)
    victim.start()


@contextmanager
def full_disks(_service: Service, victims: list[Node], _fault: Fault) -> Iterator[None]:
    """Fills the disks of nodes. Those that have ended are started again, in vain, and once more when there is room."""
    for node in victims:
        node.fill_disk()
    try:
        yield
        # Without a majority nothing is written, so that the last nodes of a service go on.
        if len(victims) == 1:
            assert victims[0].process
            victims[0].process.wait(END_LIMIT)
        for node in victims:
            if not node.is_running:
                node.start()
        time.sleep(RESTART_PAUSE)
    finally:
        for node in victims:
            node.empty_disk()


@contextmanager
def slow_disk(_service: Service, victims: list[Node], fault: Fault) -> Iterator[None]:
    """Delays each sync of a node."""
    process = victims[0].process
    assert process
    line = ["strace", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync,fsync"]
    line += ["-e", f"inject=fdatasync,fsync:delay_enter={SYNC_DELAYS[fault.kind]}", "-p", str(process.pid)]
    with subprocess.Popen(line, stdin=subprocess.DEVNULL) as tracer:
        try:
            yield
        finally:
            tracer.terminate()
            with suppress(subprocess.TimeoutExpired):
                tracer.wait(10)
            tracer.kill()


@contextmanager
def moved(service: Service, victims: list[Node], fault: Fault) -> Iterator[None]:
    """Stops nodes, which start again at other addresses."""
    for node in victims:
        node.stop()
    network = service.network
    hosts = [*(network.hosts[node.machine] for node in victims), *network.free_hosts()]
    network.move({node.machine: hosts[place] for node, place in zip(victims, fault.places, strict=True)})
    yield
    for node in victims:
        others = [other.peer_address for other in victims if other is not node] if fault.is_told else []
        node.publish(network.address(node.machine), others)
        node.start()


@contextmanager
def dead_routes(service: Service, victims: list[Node], fault: Fault) -> Iterator[None]:
    """Cuts the power of nodes that know each other by names only."""
    for node in victims:
        node.stop()
        node.publish(service.network.name(node.machine))
        node.start()
        service.wait_until_back([node])
    service.wait_until_published(victims)
    with without_power(service, victims, fault):
        yield


@contextmanager
def wrong_clock(_service: Service, victims: list[Node], fault: Fault) -> Iterator[None]:
    """Has the clock of a machine jump, and jump back."""
    clock = victims[0].clock
    assert clock, f"{victims[0].directory.name} has the clock of the test"
    clock.set(int(fault.days * DAY))
    try:
        yield
    finally:
        clock.set(0)


# All other faults end nodes.
EFFECTS: dict[str, Callable[[Service, list[Node], Fault], AbstractContextManager[None]]] = {
    PAUSE: pause,
    SLOW_DISK: slow_disk,
    HUNG_DISK: slow_disk,
    FULL_DISK: full_disks,
    FULL_DISKS: full_disks,
    OLD_DISK: earlier_disk,
    ROLLING_REBOOTS: rolling_reboots,
    MOVE: moved,
    MOVES: moved,
    DEAD_ROUTES: dead_routes,
    WRONG_CLOCK: wrong_clock,
}
