"""Questions of a fake: its parties ask, and the program answers."""

from __future__ import annotations

import hashlib
import io
import json
import re
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from .. import amounts as exact
from ..results import encrypted
from .agent import party_of
from .analyses import JOB_LANGUAGES, NAME, Run
from .contract import Submitted
from .leases import RunLease
from .server import Answer, RefusalError, Request, invalid

if TYPE_CHECKING:
    from .contract import Contract
    from .server import Route

ID = re.compile(r"[A-Za-z0-9_-]{1,64}")
SIZES = (1 << 10, 4 << 10, 16 << 10, 64 << 10, 256 << 10, 512 << 10)
"""Lengths of answers: they are filled up with spaces, so that the length tells nothing."""
FAILURES = (
    "DataMissing",
    "KeyDoesNotOpen",
    "ConsentMissing",
    "TableNotAccepted",
    "AnalysisNotUnderstood",
    "BudgetNotCharged",
    "InputReplaced",
)
OPEN = ("Asked", "Begun")
OPT_IN = ("people_3", *JOB_LANGUAGES)
"""The languages whose questions go only to clean rooms that ask for them."""


@dataclass
class Asked:
    """A question, and what became of it."""

    id: str
    by: str
    run: Run
    time: str
    state: str = "Asked"
    begun: str | None = None
    failure: str | None = None
    charged: dict[str, Any] | None = None
    """What the program was told when it began."""
    content: Any = None
    """The answer."""
    lease: RunLease = field(default_factory=RunLease)

    def shown(self) -> dict[str, Any]:
        """Returns the question as lists have it."""
        later = {"begun": self.begun, "failure": self.failure}
        about = {"id": self.id, "state": self.state, "by": self.by, **self.run.about, "time": self.time}
        return {**about, **{name: value for name, value in later.items() if value is not None}}


class Questions:
    """The agents, where parties ask, and the sidecar, where the program answers."""

    def __init__(self, contract: Contract) -> None:
        self.contract = contract
        self.asked: dict[str, Asked] = {}

    # The parties.

    def ask(self, request: Request) -> Answer:
        """Asks an approved analysis with values."""
        body = request.object()
        party = party_of(self.contract, request)
        if isinstance(body.get("analysis"), str) and body["analysis"] not in self.contract.analyses:
            raise RefusalError(404, "UserDocumentNotFound", "A document with the specified id was not found.")
        if request.parameters["id"] != self.contract.name:
            message = "Contract does not exist or has not been accepted."
            raise RefusalError(403, "ContractNotAccepted", message)
        asked = self.add(request.parameters["question"], party, body.get("analysis"), body.get("parameters"))
        return Answer(self._named(asked))

    def add(self, id: str, party: str, analysis: Any, parameters: Any) -> Asked:
        """Records a question, once."""
        if not ID.fullmatch(id):
            raise invalid(
                "A result or query ID must be 1 to 64 characters long and contain only letters, digits, '-' and '_'."
            )
        if not isinstance(analysis, str):
            raise invalid("The analysis field is missing. Specify the ID of the analysis document.")
        by = self.contract.parties[party]
        run = Run(self.contract, analysis, parameters or {}, by)
        known = self.asked.get(id)
        if known is not None and (known.by, known.run.about) == (by, run.about):
            return known
        if known is not None or id in self.contract.results:
            message = (
                f"Contract {self.contract.name} already has a query or result with ID '{id}'. Choose a different ID."
            )
            raise RefusalError(409, "QuestionAlreadyAsked", message)
        self.contract.require_consent()
        waiting = [other.run.amounts for other in self.asked.values() if other.state == "Asked"]
        self.contract.require_left(run.amounts, waiting)
        self.contract.record()
        self.asked[id] = Asked(id, by, run, now())
        return self.asked[id]

    def list(self, request: Request) -> Answer:
        """Lists all questions."""
        self.contract.require(request.parameters["id"])
        return Answer({"value": [self._named(asked) for _, asked in sorted(self.asked.items())]})

    def cancel(self, id: str) -> None:
        """Ends an open question for good."""
        asked = self.asked[id]
        if asked.state not in (*OPEN, "Cancelled"):
            raise ValueError(f"cannot cancel {id}, because its state is {asked.state}")
        asked.state = "Cancelled"

    def _named(self, asked: Asked) -> dict[str, Any]:
        names = {id: name for name, id in self.contract.parties.items()}
        return {**asked.shown(), "byName": names[asked.by]}

    # The program.

    def open(self, request: Request) -> Answer:
        """Lists the unanswered questions in the languages that the workload understands."""
        listed = request.query.get("languages")
        languages = listed.removesuffix(",").split(",") if listed else []
        if not all(map(NAME.fullmatch, languages)):
            message = "languages must be a comma-separated list of language names, such as people_3,job_2"
            raise RefusalError(400, "InvalidQueryParameterValue", message)

        def is_offered(language: str) -> bool:
            return language in languages if languages else language not in OPT_IN

        unanswered = [asked for _, asked in sorted(self.asked.items()) if asked.state in OPEN]
        free = [asked for asked in unanswered if not asked.lease.excludes(request.query.get("runner"))]
        found = [asked.shown() for asked in free if is_offered(asked.run.language)]
        return Answer({"value": [{**one, "contractId": self.contract.name} for one in found]})

    def claim(self, request: Request) -> Answer:
        """Gives a runner the lease on a run."""
        asked = self._find(request)
        self.contract.require_consent()
        return Answer(asked.lease.claim(request.object().get("runner")))

    def renew(self, request: Request) -> Answer:
        """Extends a lease."""
        asked = self._find_held(request)
        self.contract.require_consent()
        asked.lease.extend()
        return Answer()

    def release(self, request: Request) -> Answer:
        """Ends a lease."""
        asked = self.asked.get(request.parameters["id"]) or self._find(request)
        if asked.state in OPEN:
            asked.lease.release(request.object(), is_withdrawn=bool(self.contract.withdrawn))
        return Answer()

    def begin(self, request: Request) -> Answer:
        """Charges the budgets, once."""
        asked = self._find_held(request)
        self.contract.require_consent()
        asked.lease.begin()
        if asked.charged is not None:
            left = {name: self.contract.budgets[name][1] for name in asked.run.amounts}
            return Answer({**asked.charged, **exact.left("left", left), "repeated": True})
        about = {**asked.run.about, "question": asked.id}
        asked.charged = {**asked.run.shown(), **self.contract.charge(asked.run.amounts, None, about)}
        asked.state, asked.begun = "Begun", now()
        return Answer(asked.charged)

    def fail(self, request: Request) -> Answer:
        """Says that there will be no answer, before anything was charged."""
        code = request.object().get("code")
        if code not in FAILURES:
            known = ", ".join(f"`{one}`" for one in FAILURES)
            raise invalid(f"code is not a known failure code: unknown variant `{code}`, expected one of {known}.")
        asked = self._find_held(request, failure=code)
        if asked.state == "Begun":
            message = (
                f"Query {asked.id} has already been started and its budgets charged. "
                "Submit an answer that describes the failure instead."
            )
            raise RefusalError(409, "QuestionBegun", message)
        asked.state, asked.failure = "Failed", code
        return Answer()

    def answer(self, request: Request) -> Answer:
        """Makes a result of the answer."""
        body = request.object()
        if "answer" not in body:
            raise invalid("The answer field is required. It can be any JSON value.")
        text = json.dumps(body["answer"], separators=(",", ":"), ensure_ascii=False).encode()
        size = next((size for size in SIZES if len(text) <= size), None)
        if size is None:
            message = f"The answer is {len(text)} bytes long, but the limit is {SIZES[-1]}. Return fewer groups."
            raise RefusalError(400, "AnswerTooLong", message)
        asked = self._find_held(request, answer=body["answer"])
        if asked.state == "Asked":
            message = f"Query {asked.id} has not been started. Start it first, which charges its budgets."
            raise RefusalError(409, "QuestionNotBegun", message)
        if asked.state == "Begun":
            self.contract.require_consent()
            self.contract.record()
            asked.state, asked.content = "Answered", body["answer"]
            self.contract.results[asked.id] = result_of(asked.id, text.ljust(size))
        return Answer()

    def _find_held(self, request: Request, **outcome: Any) -> Asked:
        """Like `_find`, but also checks the lease."""
        asked = self._find(request, **outcome)
        asked.lease.require(request.object() if request.content.startswith(b"{") else {})
        return asked

    def _find(self, request: Request, **outcome: Any) -> Asked:
        """Returns a question that is open, or that has this outcome already."""
        id = request.parameters["id"]
        asked = self.asked.get(id)
        if asked is None:
            message = f"Contract {self.contract.name} has no query with ID '{id}'."
            raise RefusalError(404, "QuestionNotFound", message)
        if asked.state == "Answered" and outcome != {"answer": asked.content}:
            raise RefusalError(409, "QuestionAnswered", f"Query {id} has already been answered.")
        if asked.state == "Failed" and outcome != {"failure": asked.failure}:
            raise RefusalError(409, "QuestionFailed", f"Query {id} has already failed.")
        if asked.state == "Cancelled":
            raise RefusalError(409, "QuestionCancelled", f"Query {id} has been cancelled.")
        return asked


def result_of(id: str, content: bytes) -> Submitted:
    """Returns the result that answers a question."""
    digest = hashlib.sha256(content).hexdigest()
    about = {"name": f"{id}.json", "digest": digest, "size": len(content), "summary": "The answer to a question"}
    result = Submitted(id, about)
    result.content = b"".join(piece.sealed for piece in encrypted(result.key, io.BytesIO(content)))
    return result


def now() -> str:
    """Returns the time as the service writes it."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


QUESTION_ROUTES: list[Route] = [
    ("PUT", "contracts/{id}/questions/{question}", Questions.ask),
    ("GET", "contracts/{id}/questions", Questions.list),
    ("GET", "questions", Questions.open),
    ("POST", "questions/{id}/claim", Questions.claim),
    ("POST", "questions/{id}/renew", Questions.renew),
    ("POST", "questions/{id}/release", Questions.release),
    ("POST", "questions/{id}/begin", Questions.begin),
    ("POST", "questions/{id}/fail", Questions.fail),
    ("POST", "questions/{id}/answer", Questions.answer),
]
