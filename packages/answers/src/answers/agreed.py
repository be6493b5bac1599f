"""Checks, before a question is charged, that the parties have approved its analysis and its tables."""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from cgs import CleanRoom, NotFound, Refused
from cgs.waiting import document_consent

from .approved import Approved, BudgetError
from .changes import changes, for_latest_files, with_settings_of
from .tables import Table, TableRefusedError
from .words import RefusedError

if TYPE_CHECKING:
    from cgs import Question

MOST_VERSIONS = 100
"""Maximum number of descriptions of one table."""


class RefusalError(Exception):
    """A question that cannot be begun, so nothing is charged. Everybody reads the code."""

    def __init__(self, code: str, text: str) -> None:
        super().__init__(f"{code}: {text}")
        self.code = code
        self.text = text


@dataclass(frozen=True)
class Described:
    """A table with its owner."""

    table: Table
    data: str
    """The data as `CleanRoom.open` takes them, by the id of the owner."""
    latest: Table
    """The description that the owner's file follows."""
    digests: frozenset[str] = frozenset()
    """The digests of all the descriptions that the owner has signed."""

    @property
    def owner(self) -> str:
        """The ID of the member that owns the data."""
        return self.data.partition("_")[0]


class AcceptedTables(Mapping[str, Table]):
    """The tables of a contract by their names, each read when it is first asked for.

    A table has its first description, unless `pin` selects a later version. Raises `RefusalError` for a description
    that the owner of the data has not accepted.
    """

    def __init__(self, room: CleanRoom, contract: str) -> None:
        self._room = room
        self._contract = contract
        self._members = room.members()
        self._found: dict[str, Described] = {}
        self._pins: Mapping[str, str] = {}

    def pin(self, digests: Mapping[str, str]) -> None:
        """Selects the descriptions with these digests, by table name."""
        self._pins = digests
        self._found.clear()

    def __getitem__(self, name: str) -> Table:
        """Returns a table."""
        return self.described(name).table

    def __iter__(self) -> Iterator[str]:
        """Yields the names of the tables that were asked for."""
        return iter(self._found)

    def __len__(self) -> int:
        """Returns how many tables were asked for."""
        return len(self._found)

    def described(self, name: str) -> Described:
        """Returns a table with its owner."""
        if name not in self._found:
            self._found[name] = self._read(name)
        return self._found[name]

    def owner(self, name: str) -> str:
        """Returns the id of the member whose data a table has."""
        return self.described(name).owner

    def _read(self, name: str) -> Described:
        id = f"{self._contract}.{name}"
        # Owners withdraw a table by withdrawing consent to its first description, so every version requires that one.
        document = accepted(self._room, id, "TableNotAccepted")
        first = self._checked(name, id, document)
        # Anyone can store a copy of a description, but only the owner's signature makes it a version of the table.
        owner = first.owner
        later = {later_id: one for later_id, one in self._later_versions(id) if owner in members_who_accepted(one)}
        pin = self._pins.get(name)
        is_first = pin is None or pin == digest(description_in(document))
        pinned = first if is_first else self._pinned(first, id, later)
        latest = first.table
        for one in later.values():
            with suppress(TableRefusedError):
                if can_follow(version := Table.of(name, description_in(one)), latest):
                    latest = version
        digests = frozenset(digest(description_in(one)) for one in (document, *later.values()))
        return replace(pinned, table=with_settings_of(pinned.table, latest), latest=latest, digests=digests)

    def _pinned(self, first: Described, id: str, later: Mapping[str, dict[str, Any]]) -> Described:
        """Returns the later version of a table that the analysis pins."""
        name = first.table.name
        for later_id, document in later.items():
            if digest(description_in(document)) != self._pins[name]:
                continue
            require_consent(self._room, later_id)
            version = self._checked(name, later_id, document)
            if identity(version.table) != identity(first.table):
                raise RefusalError("TableNotAccepted", f"{later_id} changes the data, budget or person column of {id}")
            return version
        raise RefusalError("TableNotAccepted", f"no accepted version of {id} has the digest that the analysis pins")

    def _later_versions(self, first_id: str) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yields the contract's accepted documents that have the IDs of a table's later versions."""
        for number in range(2, MOST_VERSIONS + 1):
            id = f"{first_id}.v{number}"
            try:
                document = self._room.user_document(id)
            except NotFound:
                return
            except Refused as why:
                if why.code != "ContractIdMismatch":
                    raise
            else:
                yield id, document

    def _checked(self, name: str, id: str, document: Mapping[str, Any]) -> Described:
        """Returns the table in a document, provided that the owner of its data has accepted the document."""
        try:
            table = Table.of(name, description_in(document))
        except TableRefusedError as why:
            raise RefusalError("TableNotAccepted", f"{id} is not a valid table description: {why}") from None
        party, _, data = table.data.partition("/")
        owner = self._member(party)
        if owner not in members_who_accepted(document):
            raise RefusalError("TableNotAccepted", f"{party} has not accepted {id}, which describes its data")
        return Described(table, f"{owner}_{data}", table)

    def _member(self, party: str) -> str:
        """Returns the id of the only member with a name. An id is a name, too."""
        ids = [member["memberId"] for member in self._members]
        named = [member["memberId"] for member in self._members if name_of(member) == party]
        found = [party] if party in ids else named
        if len(found) != 1:
            raise RefusalError("TableNotAccepted", f"expected one member named {party}, but found {len(found)}")
        return found[0]


def agreed(room: CleanRoom, question: Question, tables: AcceptedTables) -> Approved:
    """Returns what to compute for a question. Raises `RefusalError` unless all owners of the data have agreed to it."""
    document = accepted(room, question.analysis, "AnalysisNotUnderstood")
    tables.pin(document["data"]["analysis"].get("tables") or {})
    try:
        approved = Approved.of(document["data"]["analysis"], question.parameters, tables)
    except BudgetError as why:
        raise RefusalError("BudgetNotCharged", why.text) from None
    except RefusedError as why:
        raise RefusalError("AnalysisNotUnderstood", str(why)) from None
    agreeing = members_who_accepted(document)
    for name in approved.plan.tables:
        if tables.owner(name) not in agreeing:
            raise RefusalError("ConsentMissing", f"the owner of {name} has not accepted the analysis")
    latest = {name: tables.described(name).latest for name in approved.plan.tables}
    if found := changes(approved.plan, latest):
        raise RefusalError("InputReplaced", ", ".join(found))
    return replace(approved, plan=for_latest_files(approved.plan, latest))


def accepted(room: CleanRoom, id: str, code: str) -> dict[str, Any]:
    """Returns a document that was accepted, and whose use is allowed now."""
    try:
        document: dict[str, Any] = room.user_document(id)
    except NotFound as why:
        raise RefusalError(code, f"{id}: {why}") from None
    except Refused as why:
        if why.code != "ContractIdMismatch":
            raise
        raise RefusalError(code, f"{id} belongs to another contract") from None
    require_consent(room, id)
    return document


def require_consent(room: CleanRoom, id: str) -> None:
    """Raises `RefusalError` if an approver has withdrawn consent to a document."""
    consent = document_consent(room, id)
    if not consent:
        raise RefusalError("ConsentMissing", f"{id}: {consent.reason}")


def description_in(document: Mapping[str, Any]) -> object:
    """Returns the table description in a document, or `None` if it has none."""
    return document["data"].get("table") if isinstance(document["data"], dict) else None


def digest(description: object) -> str:
    """Returns the digest by which analyses pin a description: the SHA-256 of its JSON with sorted keys and no spaces.

    The web UI and the command line compute the same digest (`tasks::data::tables::digest`).
    """
    text = json.dumps(description, ensure_ascii=False, separators=(",", ":"), sort_keys=True)
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()


def identity(table: Table) -> object:
    """Returns what all versions of a table must share, because it decides whose budget protects which people."""
    return table.data, table.budget, table.person, table.person_kind, table.matching


def can_follow(version: Table, previous: Table) -> bool:
    """Returns whether a description can be a table's next version, as clients do (`Table::check_follows`)."""
    is_same = identity(version) == identity(previous) and version.has_several == previous.has_several
    return is_same and version.most_rows >= previous.most_rows


def members_who_accepted(document: Mapping[str, Any]) -> set[str]:
    """Returns the ids of the members among the approvers who have accepted a document."""
    approvers = document.get("approvers") or []
    # A user can have the id of a member, and the votes do not tell them apart. Then both must have voted.
    asked = Counter(approver["approverId"] for approver in approvers)
    votes = Counter(vote["approverId"] for vote in document.get("finalVotes") or [] if vote["ballot"] == "accepted")
    members = {approver["approverId"] for approver in approvers if approver["approverIdType"] == "member"}
    return {id for id in members if votes[id] == asked[id]}


def name_of(member: Mapping[str, Any]) -> object:
    """Returns the name of a member, if it has one."""
    about = member.get("memberData")
    return about.get("identifier") if isinstance(about, dict) else None
