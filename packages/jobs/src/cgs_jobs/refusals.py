"""Decides whether a refusal by the sidecar fails a run or makes it wait."""

from collections.abc import Iterator
from contextlib import contextmanager

from cgs import CgsError, ConsentMissing, NotFound, Refused
from cgs.errors import is_outage
from cgs.ranges import RANGES_UNSUPPORTED

from .approval import CONSENT_MISSING, RefusalError
from .job import JobInput
from .model import ObstacleError

FAILURE_CODES = {
    "DataVersionNotGranted": "InputReplaced",
    "DataExchanged": "InputReplaced",
    "InputReplaced": "InputReplaced",
    "JobTermsChanged": CONSENT_MISSING,
    "JobsNotAllowed": CONSENT_MISSING,
    "OwnerNotAsked": CONSENT_MISSING,
    "RunLimitReached": CONSENT_MISSING,
    "SparkNotAllowed": CONSENT_MISSING,
    "TrustedHostNotAllowed": CONSENT_MISSING,
}
"""The failure code of a run, by the code with which the sidecar refused to open an input or to start the run."""
GRANT_FAILURE_CODES = {
    "NotParty": "KeyDoesNotOpen",
    "OwnerLeft": "KeyDoesNotOpen",
    "PolicyNotApproved": "KeyDoesNotOpen",
    "SecretNotFound": "DataMissing",
}
"""The failure codes that `opening` gives if a grant cannot be released."""
LIMIT_REACHED = "LimitReached"
ATTEMPT_LIMIT_REACHED = "AttemptLimitReached"


class AttemptLimitError(Exception):
    """A run has used up its attempts, and must be answered without another execution."""


class FileNotReadyError(RefusalError):
    """The runner does not yet have the whole of the version that was granted last. The parties get `problem`."""

    def __init__(self, code: str, problem: str, details: str) -> None:
        super().__init__(code, f"{problem} {details}")
        self.problem = problem
        self.details = details


@contextmanager
def opening(one: JobInput) -> Iterator[None]:
    """Surrounds the request that opens an input."""
    try:
        yield
    except CgsError as why:
        if why.step:
            problem = (
                f"The input {one.identifier} is unavailable, because {why.step} failed. Its owner must check its "
                "key service, its storage and its grant."
            )
            raise ObstacleError(why.code, problem, str(why)) from None
        if not isinstance(why, Refused) or is_outage(why):
            raise
        if why.code == LIMIT_REACHED:
            problem = f"The contract's limit on key releases does not allow the input {one.identifier} to be read."
            raise ObstacleError(why.code, problem, str(why)) from None
        if why.code == "DataArriving":
            problem = f"The encrypted file of the input {one.identifier} has not reached the clean room yet."
            raise ObstacleError(why.code, problem, str(why)) from None
        if why.code == "DataNotFound" and (one.is_project or one.allows_later_versions):
            # The file may arrive, here or elsewhere.
            problem = f"The encrypted file of the input {one.identifier} is missing. The operator must add it."
            raise ObstacleError("DataMissing", problem, str(why)) from None
        if why.code == "DataExchanged" and one.allows_later_versions:
            # The owners approved whichever version is granted, so the runner's copy is out of date.
            problem = (
                f"The runner's encrypted file of the input {one.identifier} is not the version that its owner granted "
                "last. The run fails unless that version arrives within a few minutes."
            )
            raise FileNotReadyError("DataMissing", problem, str(why)) from None
        if why.code == "DataDamaged" and one.allows_later_versions:
            problem = (
                f"The encrypted file of the input {one.identifier} is incomplete or damaged. It may still be arriving, "
                "so the runner tries again for a few minutes."
            )
            raise FileNotReadyError("KeyDoesNotOpen", problem, str(why)) from None
        if why.code == RANGES_UNSUPPORTED:
            problem = f"Spark needs range requests, which the storage of the input {one.identifier} does not support."
            raise ObstacleError("InputUnreadable", problem) from None
        code = failure_code(why) or ("DataMissing" if isinstance(why, NotFound) else "KeyDoesNotOpen")
        raise RefusalError(code, f"input {one.identifier}: {why}") from None


@contextmanager
def starting() -> Iterator[None]:
    """Surrounds a request for which the service checks that the run may start."""
    try:
        yield
    except Refused as why:
        if why.code == ATTEMPT_LIMIT_REACHED:
            raise AttemptLimitError from None
        code = failure_code(why)
        if code is None:
            raise
        raise RefusalError(code, str(why)) from None


@contextmanager
def joining() -> Iterator[None]:
    """Like `starting`, for the leader's `join`, at which the service also checks the grants of the inputs."""
    try:
        with starting():
            yield
    except Refused as why:
        if why.code not in GRANT_FAILURE_CODES:
            raise
        raise RefusalError(GRANT_FAILURE_CODES[why.code], str(why)) from None


def failure_code(why: Refused) -> str | None:
    """Returns the failure code for a refusal that concerns the approval or the consent."""
    return CONSENT_MISSING if isinstance(why, ConsentMissing) else FAILURE_CODES.get(why.code)
