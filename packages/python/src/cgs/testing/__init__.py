"""An in-memory clean room for testing workloads. It requires neither the `cgs` binary nor a running service.

    from cgs.testing import FakeCleanRoom

    def test_rows_are_counted():
        with FakeCleanRoom(data={"ada/patients": b"person,age\\n1,71\\n"}) as room:
            main()
            assert room.events == [{"rows": 1}]

It responds with the same error codes and messages as `cgs dev`.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

from ..amounts import refuse_integers
from ..member import Member
from .agent import AGENT_ROUTES, Agent
from .contract import Content, Contract, content_of
from .documents import DOCUMENT_ROUTES, Documents
from .proposals import PROPOSAL_ROUTES, Proposals
from .questions import QUESTION_ROUTES, Questions
from .server import Server, bound
from .sidecar import SIDECAR_ROUTES, Sidecar, version_of

if TYPE_CHECKING:
    from collections.abc import Mapping
    from types import TracebackType

    from ..amounts import Amount

__all__ = ["FakeCleanRoom"]

PARTY = "ada"


class FakeCleanRoom:
    """An in-memory clean room that simulates a contract called `trial` and its parties.

    Inside a `with` block, `CleanRoom()` and `Member()` connect to the fake automatically, even from subprocesses.

    Secrets and datasets are named `OWNER/NAME`, and their owners become the parties. If there are no secrets or
    datasets, the only party is `ada`. A dataset is given as bytes or as the path of a file or directory. Analyses are
    keyed by name and are already approved, so you can run them with `ask`. Table descriptions are treated as already
    accepted by the data owner. Each description is stored as a document, such as `trial.patients` for a table called
    `patients`. To measure a budget in rho, list it in `budget_units`, as in `{"privacy": "rho"}`.

    Tokens and signatures are well-formed but cannot be verified. Certificates are not supported.
    """

    def __init__(
        self,
        *,
        secrets: Mapping[str, str] | None = None,
        data: Mapping[str, Content] | None = None,
        budgets: Mapping[str, Amount] | None = None,
        budget_units: Mapping[str, str] | None = None,
        documents: Mapping[str, Any] | None = None,
        analyses: Mapping[str, Mapping[str, Any]] | None = None,
        tables: Mapping[str, Mapping[str, Any]] | None = None,
    ) -> None:
        brought = [name.partition("/") for name in [*(secrets or {}), *(data or {})]]
        for owner, _, name in brought:
            if not owner or not name:
                raise ValueError(f"{owner!r} is not a valid secret or dataset name. Use OWNER/NAME")
        self._contract = Contract("trial", sorted({owner for owner, _, _ in brought} or {PARTY}))
        for id, value in (secrets or {}).items():
            owner, _, name = id.partition("/")
            self._contract.store(self._contract.parties[owner], name, value)
        for id, content in (data or {}).items():
            owner, _, name = id.partition("/")
            self._contract.add_data(owner, name, content)
        refuse_integers(budgets)
        for budget, amount in (budgets or {}).items():
            self._contract.add_budget(budget, amount)
        for budget, unit in (budget_units or {}).items():
            if budget not in self._contract.budgets or unit != "rho":
                raise ValueError(f"budget_units must map the name of a budget to 'rho', not {budget!r} to {unit!r}")
            self._contract.budget_units[budget] = unit
        self._contract.documents.update(documents or {})
        self._contract.analyses.update({id: dict(analysis) for id, analysis in (analyses or {}).items()})
        for name, table in (tables or {}).items():
            self._contract.add_table(name, table)
        self._questions = Questions(self._contract)
        self._routes = [
            *bound(Sidecar(self._contract), SIDECAR_ROUTES),
            *bound(Agent(self._contract), AGENT_ROUTES),
            *bound(Proposals(self._contract), PROPOSAL_ROUTES),
            *bound(Documents(self._contract), DOCUMENT_ROUTES),
            *bound(self._questions, QUESTION_ROUTES),
        ]
        self._server: Server | None = None
        self._earlier: dict[str, str | None] = {}

    def __enter__(self) -> FakeCleanRoom:
        """Starts it, and sets the variables by which programs find it."""
        self._server = Server(self._routes)
        self._earlier = {name: os.environ.get(name) for name in self.settings}
        os.environ.update(self.settings)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Ends it, and restores the variables."""
        for name, value in self._earlier.items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value
        if self._server is not None:
            self._server.stop()
            self._server = None

    @property
    def url(self) -> str:
        """The URL to pass to `CleanRoom(url)` or `Member(url)`."""
        if self._server is None:
            raise ValueError("the fake clean room is not running. Use it in a `with` block")
        return f"http://127.0.0.1:{self._server.port}"

    @property
    def settings(self) -> dict[str, str]:
        """The environment variables that point clients to the fake."""
        return {"GOVERNANCE_PORT": self.url.rpartition(":")[2], "CGS_AGENT_URL": self.url}

    def member(self, party: str) -> Member:
        """Returns a client that acts as one of the parties. Use it to withdraw consent, vote and review results."""
        return Member(self.url, token=party)

    def data_version(self, name: str) -> str:
        """Returns the version of the dataset `OWNER/NAME`, as `CleanRoom.open` accepts it."""
        owner, _, data = name.partition("/")
        _, content = self._contract.data[f"{self._contract.parties[owner]}_{data}"]
        return version_of(content_of(content))

    @property
    def releases(self) -> list[str]:
        """The secrets and datasets released to workloads, as `OWNER/NAME`, in order of release."""
        return list(self._contract.releases)

    @property
    def events(self) -> list[Any]:
        """The events that workloads have recorded."""
        return [event.about["data"] for event in self._contract.events]

    def ask(self, analysis: str, parameters: Mapping[str, Any] | None = None, *, id: str | None = None) -> str:
        """Submits a query as the first party and returns its ID.

        Invalid parameter values are refused, as they are by `Member.ask`. To process the pending queries and then
        stop, iterate over `CleanRoom.questions(wait=0)`.
        """
        party = next(iter(self._contract.parties))
        return self.member(party).ask(self._contract.name, analysis, parameters, id=id).id

    def cancel(self, id: str) -> None:
        """Cancels an open run, as `cgs job cancel` does."""
        self._questions.cancel(id)

    def expire_lease(self, id: str) -> None:
        """Lets another runner claim a run, as if its holder had stopped renewing the lease."""
        self._questions.asked[id].lease.expiry = 0.0

    def decrypt(self, encrypted: bytes, *, recipient: str) -> bytes:
        """Returns the content from which `CleanRoom.encrypt` produced a file. The fake's files are not age files."""
        if (encrypted, recipient) not in self._contract.encrypted:
            raise ValueError(f"this clean room did not encrypt the file to {recipient}")
        return self._contract.encrypted[encrypted, recipient]

    @property
    def obstacles(self) -> dict[str, str]:
        """The codes with which workloads have released runs that have not been started since, keyed by run ID."""
        return {id: asked.lease.obstacle for id, asked in self._questions.asked.items() if asked.lease.obstacle}

    @property
    def answers(self) -> dict[str, Any]:
        """The answers that workloads have submitted, keyed by query ID."""
        return {id: asked.content for id, asked in self._questions.asked.items() if asked.state == "Answered"}

    @property
    def failures(self) -> dict[str, str]:
        """The error codes of queries that workloads could not start, keyed by query ID."""
        return {id: asked.failure for id, asked in self._questions.asked.items() if asked.failure is not None}
