"""Decides whether a run fits into a runner. Only the job's limits and the inputs' sizes count, never the script."""

from .job import Job, OwnerStore
from .model import KIB, MIB
from .workspace import Workspace, is_in_memory

#: The memory for the runner itself, and for what a script can allocate between two measurements.
RESERVE_BYTES = 256 * MIB


def file_bytes(job: Job, input_bytes: int) -> int:
    """Returns the space that a run needs in the workspace."""
    archives = 2 if isinstance(job.store, OwnerStore) else 1
    # A private output is padded and then encrypted before it is archived.
    private = sum(2 * terms.size_kib * KIB for terms in job.private_outputs.values())
    return input_bytes + archives * job.limits.archive_bytes + private


def memory_bytes(job: Job, input_bytes: int, workspace: Workspace) -> int:
    """Returns the memory that the runner needs during a run."""
    files = file_bytes(job, input_bytes) if is_in_memory(workspace.private) else 0
    return files + (job.limits.memory_mib + job.limits.scratch_mib) * MIB + RESERVE_BYTES
