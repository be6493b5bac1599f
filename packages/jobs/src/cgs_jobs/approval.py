"""Checks, before any data is opened, that every owner has signed exactly what a run asks for.

The service has made the same checks. The runner repeats them, because it is the program that the owners' keys go to.
"""

from __future__ import annotations

import hashlib
import json
from typing import TYPE_CHECKING, Any

from cgs import NotFound
from cgs.waiting import document_consent

from .inside.cgs_script_text import needs_view
from .job import InvalidJobError, Job
from .model import PYTHON_KINDS

if TYPE_CHECKING:
    from cgs import CleanRoom, Question

# The failure codes of questions.
NOT_UNDERSTOOD = "AnalysisNotUnderstood"
CONSENT_MISSING = "ConsentMissing"


class RefusalError(Exception):
    """A run cannot start. Everybody can read `code`, whereas `text` goes only to the runner's log."""

    def __init__(self, code: str, text: str) -> None:
        super().__init__(f"{code}: {text}")
        self.code = code


def approved_job(room: CleanRoom, question: Question) -> Job:
    """Returns the job that a question runs. Raises `RefusalError` unless the owners currently allow this run."""
    try:
        document: dict[str, Any] = room.user_document(question.analysis)
    except NotFound as why:
        raise RefusalError(NOT_UNDERSTOOD, f"{question.analysis}: {why}") from None
    if document.get("contractId") != question.contract:
        raise RefusalError(NOT_UNDERSTOOD, f"{question.analysis} belongs to another contract")
    if document_digest(document.get("data")) != question.digest:
        raise RefusalError(NOT_UNDERSTOOD, f"{question.analysis} does not have the digest that the asker signed")
    try:
        job = Job.parse(question.analysis, document.get("data"))
        job.check_parameters(question.parameters)
    except InvalidJobError as why:
        raise RefusalError(NOT_UNDERSTOOD, f"{question.analysis}: {why}") from None
    check_views(job)
    signers = set(document.get("signedBy") or ())
    for one in job.inputs:
        if one.owner not in signers:
            raise RefusalError(CONSENT_MISSING, f"the owner of {one.identifier} has not signed {question.analysis}")
    consent = document_consent(room, question.analysis)
    if not consent:
        raise RefusalError(CONSENT_MISSING, f"{question.analysis}: {consent.reason}")
    return job


def check_views(job: Job) -> None:
    """Refuses an SQL job that needs the view of a raw file, so that it does not spend a run (D227)."""
    script = job.script
    for name in (one.identifier for one in job.inputs):
        if script.kind not in PYTHON_KINDS and name not in script.tables and needs_view(script.text, name):
            raise RefusalError(NOT_UNDERSTOOD, f"the script reads the raw file {name} as a view")


def document_digest(data: object) -> str:
    """Returns the digest that ballots and questions sign: the SHA-256 of the compact JSON, with unsorted keys."""
    text = json.dumps(data, ensure_ascii=False, separators=(",", ":"))
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()
