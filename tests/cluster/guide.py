"""Types `docs/operate/high-availability.md`, each block on the machine that it is for."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys

from network import Network, enter_namespaces, obstacle
from node import START_LIMIT, Node
from servers import REPOSITORY, Server, binary, scratch, wait_until
from service import Service

GUIDE = REPOSITORY / "docs/operate/high-availability.md"
# The members' machine is another one.
MACHINES = 4
BLOCK_LIMIT = 120
STARTS_NODE = re.compile(r"cgs node init node --address (\S+):8080")


class Reader:
    """A reader of the guide, who has the service of one node that the guide begins with."""

    def __init__(self, service: Service) -> None:
        self.service = service
        self.network = service.network

    def type(self, block: str) -> str:
        """Runs a block to its end, as a member or on the machine of a new node."""
        if starts := STARTS_NODE.search(block):
            self.start(block, starts[1])
            return ""
        print(f"$ {block}", flush=True)
        settings = {"CGS_PROFILE": "ada", "CGS_PROFILE_DIR": str(self.service.directory / "profiles")}
        done = subprocess.run(
            ["bash", "-ec", block],
            cwd=self.service.directory,
            env=environment() | settings,
            capture_output=True,
            text=True,
            timeout=BLOCK_LIMIT,
            check=False,
        )
        print(done.stdout + done.stderr, flush=True)
        assert done.returncode == 0, f"the block ended with {done.returncode}"
        return done.stdout

    def start(self, block: str, address: str) -> None:
        """Leaves a new node running, once the service has its request."""
        machine = next(number for number in range(MACHINES) if self.network.address(number) == address)
        node = Node(self.network, machine, self.service.directory / f"machine-{address}")
        (node.directory / "service_cert.pem").write_bytes(self.service.certificate.read_bytes())
        line = [*self.network.on(machine), "bash", "-ec", block]
        # With the shell, the group has the node.
        node.process = Server(line, node.log, node.directory, environment(), start_new_session=True)
        self.service.nodes.append(node)
        wait_until(f"a request of {address} to join", lambda: bool(self.service.pending()), START_LIMIT)


def environment() -> dict[str, str]:
    """Returns the settings of a new shell."""
    return {"PATH": f"{binary().parent}:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/nonexistent"}


def main() -> None:
    """Types all blocks. Then the service has three other nodes, and works without one of them."""
    if why := obstacle():
        sys.exit(f"cannot simulate machines: {why}")
    enter_namespaces()
    service = Service(Network(MACHINES), scratch("cluster-guide"), ("ada",))
    service.create()
    reader = Reader(service)
    # The rest of the first line says who types the block, or that nobody does.
    blocks = re.findall(r"^ *```sh(?! untyped)[^\n]*\n(.*?)^ *```$", GUIDE.read_text(), re.MULTILINE | re.DOTALL)
    assert len(blocks) >= 5, "the guide has fewer blocks than expected"
    said = [reader.type(block) for block in blocks]
    assert said[-1].count("Trusted") == 3, said[-1]
    first = service.nodes[0]
    assert first.process
    assert first.process.wait(START_LIMIT) == 0, f"the replaced node has to stop by itself:\n{first.log_end()}"
    for node in service.running:
        service.wait_until_answering(node)
    leader = service.leader()
    assert leader.process
    os.killpg(leader.process.pid, signal.SIGKILL)
    leader.process.wait()
    client = service.client("ada", "ada")

    def writes() -> bool:
        node = service.running[0]
        return client.ask(node.machine, node.address, "PUT", "/app/contracts/after", {"data": 1}, kind="write").is_done

    wait_until("a write without one of three nodes", writes, START_LIMIT)
    sys.exit(0)


if __name__ == "__main__":
    main()
