"""A contract in memory: what its parties bring, allow and decide, with the refusals of the service."""

from __future__ import annotations

import hashlib
import io
import json
import secrets
import tarfile
import time
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any, Union

from .. import amounts as exact
from ..amounts import shown, written
from .server import RefusalError, invalid

if TYPE_CHECKING:
    import os
    from collections.abc import Iterable, Mapping

    from ..amounts import Amount

Content = Union[bytes, str, "os.PathLike[str]"]

NOTHING = Decimal(0)
MAX_SECRET = 25_600
REMEMBERED = 600.0
"""Seconds for which a request with an id counts once."""


def member_id(name: str) -> str:
    """Returns the id of a party."""
    return hashlib.sha256(name.encode()).hexdigest()


def encrypted_name(name: str, content: Content) -> str:
    """Returns the name of the encrypted file."""
    return f"{name}.tar.age" if not isinstance(content, bytes) and Path(content).is_dir() else f"{name}.age"


def shown_budget(name: str, most: Decimal, left: Decimal, unit: str | None) -> dict[str, Any]:
    """Returns a budget as the service does."""
    amounts = {**exact.spent("most", {name: most}), **exact.left("left", {name: left})}
    budget = {"name": name, **{member: amount[name] for member, amount in amounts.items()}}
    return budget if unit is None else {**budget, "unit": unit}


def content_of(content: Content) -> bytes:
    """Returns data as a program gets them: a folder is a tar archive."""
    if isinstance(content, bytes):
        return content
    path = Path(content)
    if not path.is_dir():
        return path.read_bytes()
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as folder:
        folder.add(path, path.resolve().name)
    return archive.getvalue()


@dataclass
class Recorded:
    """What a program has recorded: an event, or a charge."""

    seqno: int
    time: float
    about: dict[str, Any]

    def shown(self) -> dict[str, Any]:
        """Returns it as lists have it."""
        return {"seqno": self.seqno, "transactionId": f"2.{self.seqno}", **self.about}


@dataclass
class Submitted:
    """A result, with the key of its file."""

    id: str
    about: dict[str, Any]
    key: bytes = field(default_factory=lambda: secrets.token_bytes(32), repr=False)
    commitment: str = field(default_factory=lambda: secrets.token_hex(32))
    state: str = "Pending"
    approvals: list[str] = field(default_factory=list)
    rejected_by: str | None = None
    reasons: dict[str, str] = field(default_factory=dict)
    is_reviewed: bool = False
    content: bytes = b""
    """The encrypted file, if the service keeps it: that of an answer."""


class Contract:
    """The contract, and all that clean rooms and members do with it."""

    def __init__(self, name: str, parties: list[str]) -> None:
        self.name = name
        self.parties = {party: member_id(party) for party in parties}
        self.secrets: dict[str, str] = {}
        self.data: dict[str, tuple[str, Content]] = {}
        """The encrypted name and the content, by the id of the key."""
        self.budgets: dict[str, list[Decimal]] = {}
        """The agreed amount, and what is left of it."""
        self.budget_units: dict[str, str] = {}
        self.documents: dict[str, Any] = {}
        self.analyses: dict[str, dict[str, Any]] = {}
        self.tables: dict[str, dict[str, Any]] = {}
        self.approvers: dict[str, list[str]] = {}
        """Who has accepted an analysis or table, by its id, if that were not all parties."""
        self.withdrawn: list[str] = []
        self.releases: list[str] = []
        self.events: list[Recorded] = []
        self.charges: list[Recorded] = []
        self.results: dict[str, Submitted] = {}
        self.encrypted: dict[tuple[bytes, str], bytes] = {}
        """The content of each file that a workload has encrypted, by the encrypted file and its recipient."""
        self._requests: dict[str, tuple[float, int]] = {}
        self._seqno = 0

    def record(self) -> int:
        """Returns the sequence number of a new transaction."""
        self._seqno += 1
        return self._seqno

    def require(self, name: str) -> None:
        """Fails for another contract."""
        if name != self.name:
            raise RefusalError(404, "ContractNotFound", "A contract with the specified id was not found.")

    # Consent.

    def obstacle(self) -> str | None:
        """Returns who has withdrawn the consent."""
        if not self.withdrawn:
            return None
        members = ", ".join(f"m[{self.parties[party]}]" for party in self.withdrawn)
        return f"Contract has been disabled by the following member(s): {members}."

    def require_consent(self) -> None:
        """Fails unless all parties consent."""
        if message := self.obstacle():
            raise RefusalError(403, "ContractDisabled", message)

    # Secrets, and the keys of data.

    def owner(self, name: str) -> str:
        """Returns the id of a party."""
        if name in self.parties:
            return self.parties[name]
        message = (
            f'No member is named "{name}". If the owner has left, the service withholds its data. '
            "Otherwise, use the secret ID instead."
        )
        raise RefusalError(400, "MemberNotFound", message)

    def store(self, owner: str, name: str, value: Any) -> str:
        """Stores a secret, and returns its id."""
        if not isinstance(value, str):
            raise RefusalError(400, "ValueMissing", "value must be a string.")
        if not value:
            raise RefusalError(400, "ValueMissing", "Value must be supplied.")
        if len(value) > MAX_SECRET:
            message = (
                f"Length of the value should not exceed {MAX_SECRET} characters. Input is {len(value)} characters."
            )
            raise RefusalError(400, "ValueTooLarge", message)
        self.secrets[f"{owner}_{name}"] = value
        return f"{owner}_{name}"

    def release(self, id: str) -> str:
        """Returns a secret, and records that."""
        if id not in self.secrets:
            raise RefusalError(404, "SecretNotFound", f"A secret with the specified id '{id}' was not found.")
        self.require_consent()
        self.record()
        names = {member: party for party, member in self.parties.items()}
        owner, _, name = id.partition("_")
        self.releases.append(f"{names.get(owner, owner)}/{name}")
        return self.secrets[id]

    def add_data(self, owner: str, name: str, content: Content) -> None:
        """Grants data, whose file has a name of its own."""
        file = encrypted_name(name, content)
        if any(id.partition("_")[2] == name for id in self.data):
            raise ValueError(f"two datasets are named {name}. The clean room looks up files by name, so rename one")
        id = self.store(self.parties[owner], name, secrets.token_hex(32))
        self.data[id] = (file, content)

    def add_table(self, name: str, table: Mapping[str, Any]) -> None:
        """Describes data, whose owner has accepted that."""
        owner = str(table.get("data")).partition("/")[0]
        if owner not in self.parties:
            raise ValueError(f"the table {name} does not refer to a party's dataset. Set its data to OWNER/NAME")
        id = f"{self.name}.{name}"
        self.tables[id] = dict(table)
        self.approvers[id] = [self.parties[owner]]

    # Budgets.

    def add_budget(self, name: str, amount: Amount) -> None:
        """Agrees on a budget."""
        self.budgets[name] = [shown(written(amount))] * 2

    def shown_budgets(self) -> dict[str, Any]:
        """Returns the budgets as the service does."""
        units = self.budget_units
        budgets = [shown_budget(name, most, left, units.get(name)) for name, (most, left) in self.budgets.items()]
        return {"budgets": budgets}

    def budget_missing(self, names: Iterable[str]) -> str | None:
        """Says which of these budgets the contract does not have."""
        for name in names:
            if name not in self.budgets:
                known = ", ".join(f"'{one}'" for one in self.budgets)
                known = f"Available budgets: {known}." if known else "The contract has no budgets (terms.budgets)."
                return f"Contract '{self.name}' has no budget '{name}'. {known}"
        return None

    def _require_budgets(self, names: Iterable[str]) -> None:
        message = self.budget_missing(names)
        if message is not None:
            raise RefusalError(404, "BudgetNotFound", message)

    def charge(self, amounts: dict[str, Decimal], request: Any, about: Mapping[str, Any]) -> dict[str, Any]:
        """Charges all amounts, or none."""
        self.require_consent()
        self._require_budgets(amounts)
        counted = exact.spent("amounts", amounts)
        earlier = self.earlier("charge", request, [about, counted])
        if earlier is None:
            for name, amount in amounts.items():
                self._check_left(name, amount)
            for name, amount in amounts.items():
                self.budgets[name][1] -= amount
        left = exact.left("left", {name: self.budgets[name][1] for name in amounts})
        if earlier is not None:
            return {**left, "transactionId": f"2.{earlier}", "repeated": True}
        recorded = Recorded(self.record(), time.time(), {**about, **counted, **left})
        self.charges.append(recorded)
        self.remember("charge", request, [about, counted], recorded.seqno)
        return {**left, "transactionId": f"2.{recorded.seqno}"}

    def require_left(self, amounts: Mapping[str, Decimal], waiting: list[dict[str, Decimal]]) -> None:
        """Fails unless the budgets are enough for these amounts, and for those that waiting questions will take."""
        self._require_budgets(amounts)
        for name, amount in amounts.items():
            self._check_left(name, amount, sum((other.get(name, NOTHING) for other in waiting), NOTHING))

    def _check_left(self, name: str, amount: Decimal, reserved: Decimal = NOTHING) -> None:
        most, left = self.budgets[name]
        left -= reserved
        if amount > left:
            of = f"Budget '{name}' in contract '{self.name}' has {left} left out of {most}"
            message = (
                f"{of}, but this request needs {amount}. Increasing the budget requires the approval of all parties."
            )
            raise RefusalError(403, "BudgetExhausted", message)

    # Requests that are repeated.

    def earlier(self, kind: str, request: Any, content: Any) -> int | None:
        """Returns the transaction that has counted the same request, if it was in the last ten minutes."""
        if request is None:
            return None
        if not isinstance(request, str):
            raise invalid("requestId must be a string.")
        counted = self._requests.get(json.dumps([kind, request, content], sort_keys=True))
        return counted[1] if counted and time.monotonic() - counted[0] < REMEMBERED else None

    def remember(self, kind: str, request: str | None, content: Any, seqno: int) -> None:
        """Remembers a request that has an id."""
        if request is not None:
            self._requests[json.dumps([kind, request, content], sort_keys=True)] = (time.monotonic(), seqno)

    # Results.

    def announce(self, id: str, about: dict[str, Any]) -> Submitted:
        """Announces a result, again with another key."""
        for name in ("name", "digest", "size", "summary"):
            if name not in about:
                raise invalid(f"data is missing the field {name}.")
        self.require_consent()
        known = self.results.get(id)
        if known and (known.about != about or known.approvals or known.rejected_by):
            message = f"Contract {self.name} already has a result with ID '{id}'. Choose a different ID."
            raise RefusalError(409, "ResultAlreadyAnnounced", message)
        self.record()
        self.results[id] = Submitted(id, about)
        return self.results[id]

    def result(self, id: str) -> Submitted:
        """Returns a result."""
        if id in self.results:
            return self.results[id]
        raise RefusalError(404, "ResultNotFound", f"Contract {self.name} has no result with ID '{id}'.")
