"""Which faults happen to a service, by a seed."""

from __future__ import annotations

import random
import shutil
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import clocks
from network import CUTS

PAUSE, SLOW_DISK, HUNG_DISK = "pause", "slow disk", "hung disk"
# The process ends for ever, and another node takes its place.
LOSS = "loss"
REBOOT, ROLLING_REBOOTS = "reboot", "rolling reboots"
# All machines at once, or some of them
POWER_CUT, PARTIAL_POWER_CUT = "power cut", "partial power cut"
# All files of a node are those of an earlier moment. A second such disk, or the loss of another node before this one
# has caught up, would lose answered writes by design.
OLD_DISK = "earlier disk"
# A node ends by itself when its disk is full.
FULL_DISK, FULL_DISKS = "full disk", "full disks"
# The nodes start again where they were.
RESTARTS = (REBOOT, ROLLING_REBOOTS, POWER_CUT, PARTIAL_POWER_CUT, OLD_DISK, FULL_DISK, FULL_DISKS)
# A machine gets another address while its node is stopped, or all machines do.
MOVE, MOVES = "move", "moves"
# All nodes are known by names, which also have IPv6 addresses that lead nowhere.
DEAD_ROUTES = "dead routes"
# After these, the same nodes come back.
RETURNS = (*RESTARTS, MOVE, MOVES, DEAD_ROUTES)
# The clock of one machine is wrong by up to 400 days.
WRONG_CLOCK = "wrong clock"
MOST_DAYS = 400
# Nodes compare their clocks every ten seconds.
CLOCK_SECONDS = (5.0, 25.0)
# Nodes that a service needs to outlive a fault: one with all writes, and for a clock two others that agree
NEEDED = {LOSS: 2, OLD_DISK: 2, DEAD_ROUTES: 2, WRONG_CLOCK: 3}


def kinds() -> list[str]:
    """Returns the faults that are possible on this machine."""
    found = [*CUTS, PAUSE, LOSS, *RETURNS]
    if shutil.which("strace"):
        found.append(SLOW_DISK)
    if clocks.library() and shutil.which("curl"):
        found.append(WRONG_CLOCK)
    if shutil.which("strace") and shutil.which("curl"):
        found.append(HUNG_DISK)
    return found


@dataclass(frozen=True)
class Fault:
    """A fault and its duration."""

    kind: str
    # 0 is the leader, others are its followers. They start again in this order.
    victims: tuple[int, ...]
    seconds: float
    # Between the starts of two nodes
    pause: float = 0.0
    # For each victim, the number of its next address in a list of the victims' earlier ones and then free ones
    places: tuple[int, ...] = ()
    # Whether the configuration of each victim names the next addresses of the others
    is_told: bool = False
    # By which a clock is ahead
    days: float = 0.0

    def __str__(self) -> str:
        whom = ", ".join(f"follower {victim}" if victim else "the leader" for victim in self.victims)
        details = [
            f", {self.pause:.1f} s between starts" if self.pause else "",
            f", to the addresses {self.places}" if self.places else "",
            ", which are told" if self.is_told else "",
            f", by {self.days:+.1f} days" if self.days else "",
        ]
        return f"{self.kind} of {whom} for {self.seconds:.1f} s{''.join(details)}"


def schedule(seed: int, nodes: int, wanted: Sequence[str] = ()) -> Iterator[Fault]:
    """Returns an endless schedule: each kind of fault once in a random order, then all of them again."""
    dice = random.Random(seed)
    possible = [kind for kind in kinds() if not wanted or kind in wanted]
    while True:
        for kind in dice.sample(possible, len(possible)):
            seconds = dice.uniform(1.0, 4.0)
            if kind in (ROLLING_REBOOTS, POWER_CUT, PARTIAL_POWER_CUT, FULL_DISKS, MOVES, DEAD_ROUTES):
                count = dice.randint(1, nodes) if kind == PARTIAL_POWER_CUT else nodes
                pause = dice.choice([0.0, dice.uniform(0.0, 3.0)]) if kind == POWER_CUT else 0.0
                fault = Fault(kind, tuple(dice.sample(range(nodes), count)), seconds, pause)
            else:
                # Most faults are interesting at the leader.
                fault = Fault(kind, (dice.choice([0, 0, *range(1, nodes)]),), seconds)
            if kind == MOVE:
                fault = replace(fault, places=(1,))
            elif kind == MOVES:
                fault = moves(fault, dice)
            elif kind == WRONG_CLOCK:
                days = dice.uniform(-MOST_DAYS, MOST_DAYS)
                fault = replace(fault, days=days, seconds=dice.uniform(*CLOCK_SECONDS))
            yield fault


def moves(fault: Fault, dice: random.Random) -> Fault:
    """Chooses the next addresses of all nodes: earlier ones of others, free ones, or both."""
    count = len(fault.victims)
    rotated = [(place + 1) % count for place in range(count)]
    free = list(range(count, 2 * count))
    mixed = [dice.choice(both) for both in zip(rotated, free, strict=True)]
    places = dice.choice([rotated, free, mixed])
    # Without an address that the ledger knows, they cannot find each other by themselves.
    is_known = any(place < count for place in places)
    return replace(fault, places=tuple(places), is_told=not is_known or dice.choice([True, False]))
