"""Approved analyses of a fake, and the values that a run has."""

from __future__ import annotations

import hashlib
import json
import re
import time
from typing import TYPE_CHECKING, Any

from ..amounts import shown, spent, written
from .server import RefusalError

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from .contract import Contract

FIELDS = ("title", "language", "text", "tables", "parameters", "smallestGroup", "amounts", "askers", "until", "job")
JOB_LANGUAGES = ("job_1", "job_2", "job_3")
RETIRED = {"people_1": "Replace the contract with one whose budget is in rho, and propose", "people_2": "Propose"}
"""The languages that no longer run, each with the start of its cure."""
NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}")
DAY = "%Y-%m-%d"
MOMENT = "%Y-%m-%dT%H:%M:%SZ"
DIGEST = re.compile(r"[0-9a-f]{64}")
TITLE = re.compile(r"[^\x00-\x1f\x7f-\x9f\u2028\u2029]{1,100}")
MOST_TABLES = 32
MOST_ASKERS = 100
MOST_SHOWN = 100
"""Characters of a value that an error shows."""


class Run:
    """An approved analysis with values that its ranges allow."""

    def __init__(self, contract: Contract, id: str, given: Mapping[str, Any], asker: str | None = None) -> None:
        """Takes the id of the member that asks, if it is a question."""
        analysis = contract.analyses.get(id)
        if analysis is None:
            message = f"UserDocument {id} does not exist or has not been accepted."
            raise RefusalError(403, "UserDocumentNotAccepted", message)
        check_asker(analysis, asker)
        parameters = checked(analysis.get("parameters") or {}, given)
        check_language(contract, analysis, 403)
        self.language: str = analysis.get("language", "")
        document = json.dumps({"analysis": analysis}, separators=(",", ":"), ensure_ascii=False)
        digest = hashlib.sha256(document.encode()).hexdigest()
        self.amounts = {name: shown(written(amount)) for name, amount in (analysis.get("amounts") or {}).items()}
        self.about: dict[str, Any] = {"analysis": id, "digest": digest, "parameters": parameters}
        """What the service records."""
        self._text = {name: analysis[name] for name in ("language", "text", "smallestGroup") if name in analysis}

    def shown(self) -> dict[str, Any]:
        """Returns what the program runs."""
        return {**self.about, "analysis": self._text, **spent("amounts", self.amounts)}


def check_asker(analysis: Mapping[str, Any], asker: str | None) -> None:
    """Refuses a run after the end of an analysis, and one for others than the members that it names."""
    askers = analysis.get("askers")
    if askers is not None and asker is not None and asker not in askers:
        known = ", ".join(f"m[{one}]" for one in sorted(askers))
        message = f"Member m[{asker}] is not allowed to run this analysis. Allowed members: {known}."
        raise RefusalError(403, "NotAsker", message)
    # Moments have the order of their texts.
    if "until" in analysis and time.strftime(MOMENT, time.gmtime()) >= analysis["until"]:
        message = f"The analysis expired at {analysis['until']} (until). Ask its approvers to approve a new analysis."
        raise RefusalError(403, "AnalysisEnded", message)
    if askers is not None and asker is None:
        message = (
            "This analysis can only run in response to a query from one of the members listed in its askers field. "
            "One of them must submit a query first."
        )
        raise RefusalError(403, "QuestionNeeded", message)


def check_language(contract: Contract, analysis: Mapping[str, Any], status: int) -> None:
    """Refuses an analysis whose language is retired, or does not suit the unit of a budget that it charges."""
    if (language := analysis.get("language", "")) in RETIRED:
        cure = f"{RETIRED[language]} the query again in SQL or in people_3"
        message = f"The language {language} is no longer supported. {cure}."
        if status == 400:
            raise RefusalError(status, "InvalidAnalysis", f"data.analysis: {message}")
        raise RefusalError(status, "AnalysisEnded", message)
    for name in sorted(contract.budgets.keys() & (analysis.get("amounts") or {})):
        if language == "people_3" and contract.budget_units.get(name) != "rho":
            message = (
                f"Budget '{name}' is not measured in rho, which people_3 charges. Replace the contract with one that "
                "measures it in rho."
            )
            raise RefusalError(status, "BudgetUnitMismatch", message)


def checked(agreed: Mapping[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the parameters of a run, if the approved ranges allow them."""
    for name in given:
        if name not in agreed:
            known = ", ".join(agreed) or "none"
            message = f'The analysis has no parameter named "{name}". Available parameters: {known}.'
            raise RefusalError(403, "ParameterNotApproved", message)
    for name, parameter in agreed.items():
        allowed, is_allowed = range_of(parameter, given.get(name))
        if not is_allowed:
            value = json.dumps(given.get(name), ensure_ascii=False)[:MOST_SHOWN]
            found = "it is missing" if given.get(name) is None else f"it is {value}"
            raise RefusalError(403, "ParameterNotApproved", f"Parameter '{name}' must be {allowed}, but {found}.")
    return {name: given[name] for name in agreed}


def range_of(parameter: Mapping[str, Any], value: Any) -> tuple[str, bool]:
    """Describes what a parameter may be, and returns whether a value is that."""
    if parameter["type"] == "text":
        choices = sorted(parameter["choices"])
        return f"one of {', '.join(map(json.dumps, choices))}", value in choices
    least, most = parameter["least"], parameter["most"]
    if parameter["type"] == "integer":
        return f"a whole number from {least} to {most}", type(value) is int and least <= value <= most
    return f"a date from {least} to {most}", is_time(value, DAY) and least <= value <= most


def is_time(value: Any, form: str) -> bool:
    """Returns whether a value is a time in exactly this form."""
    try:
        return bool(time.strftime(form, time.strptime(value, form)) == value)
    except (TypeError, ValueError):
        return False


# What members propose.


def check(contract: Contract, analysis: Mapping[str, Any], approvers: Collection[str]) -> None:
    """Refuses an analysis that the service would refuse. Without approvers, all parties decide."""
    why = next(faults(analysis), None)
    if why is not None:
        raise RefusalError(400, "InvalidAnalysis", f"data.analysis: {why}.")
    check_language(contract, analysis, 400)
    missing = contract.budget_missing(analysis.get("amounts") or {})
    if missing is not None:
        raise RefusalError(400, "InvalidAnalysis", f"data.analysis.amounts: {missing}")
    for asker in sorted(analysis.get("askers") or []):
        if asker not in contract.parties.values():
            message = f'data.analysis: askers: "{asker}" is not a party to contract "{contract.name}".'
            raise RefusalError(400, "InvalidAnalysis", message)
    absent = sorted(set(contract.parties.values()).difference(approvers)) if approvers else []
    if absent:
        of = "An analysis that does not charge a budget must be approved by all parties to the contract"
        if analysis.get("amounts"):
            of = "An analysis must be approved by the owners of every budget that it charges"
        names = ", ".join(f"m[{one}]" for one in absent)
        message = f"{of}. Missing approvers: {names}. Propose the analysis again with these members as approvers."
        raise RefusalError(400, "InvalidAnalysis", f"data.analysis.amounts: {message}")


def faults(analysis: Mapping[str, Any]) -> Iterator[str]:
    """Yields what is wrong with the form of an analysis. What follows the first fault may be wrong for its sake."""
    for name in analysis:
        if name not in FIELDS:
            yield f"unknown field `{name}`, expected one of {', '.join(f'`{known}`' for known in FIELDS)}"
    for name in ("language", "text"):
        if not isinstance(analysis.get(name), str):
            yield f"missing field `{name}`"
    if "until" in analysis and not is_time(analysis["until"], MOMENT):
        yield f"{json.dumps(analysis['until'])} is not a valid UTC time. Use the format 2027-06-30T00:00:00Z"
    amounts: Mapping[str, Any] = analysis.get("amounts") or {}
    if not all(map(is_amount, amounts.values())):
        yield (
            "an amount must be an integer (in thousandths) or a string with up to nine decimal places, "
            'such as "0.000001"'
        )
    if not NAME.fullmatch(analysis["language"]):
        yield "language must be an identifier, such as sql"
    if not analysis["text"].strip():
        yield "text must not be empty"
    if analysis.get("job") is not None or analysis["language"] in JOB_LANGUAGES:
        yield "FakeCleanRoom does not support jobs. To test a job, use `cgs dev --jobs`"
    yield from faults_of_title_and_tables(analysis.get("title"), analysis.get("tables") or {})
    if analysis.get("smallestGroup") == 0:
        yield "smallestGroup must be at least 1"
    yield from faults_of_parameters(analysis.get("parameters") or {})
    if not 1 <= len(analysis.get("askers", ["any"])) <= MOST_ASKERS:
        yield f"askers must contain 1 to {MOST_ASKERS} member IDs"
    yield from (
        f'amounts: the amount for "{name}" must be greater than zero' for name in amounts if written(amounts[name]) == 0
    )


def faults_of_title_and_tables(title: Any, tables: Mapping[str, Any]) -> Iterator[str]:
    """Yields what is wrong with an analysis's title and with the table descriptions that it pins."""
    if title is not None and not (isinstance(title, str) and title.strip() and TITLE.fullmatch(title)):
        yield "title must be a single line of 1 to 100 characters"
    are_pins = all(NAME.fullmatch(name) and DIGEST.fullmatch(str(digest)) for name, digest in tables.items())
    if len(tables) > MOST_TABLES or not are_pins:
        yield f"tables must map at most {MOST_TABLES} table names to SHA-256 digests in lower-case hex"


def is_amount(value: Any) -> bool:
    """Returns whether a value is an exact amount."""
    try:
        written(value)
    except (TypeError, ValueError):
        return False
    return True


def faults_of_parameters(parameters: Mapping[str, Any]) -> Iterator[str]:
    """Yields what is wrong with the parameters of an analysis."""
    for name, parameter in parameters.items():
        if not NAME.fullmatch(name):
            yield f"parameters: {json.dumps(name)} is not a valid name. Use at most 64 letters, digits and underscores"
        why = fault_of_parameter(parameter)
        if why is not None:
            yield f"parameters.{name}: {why}"


def fault_of_parameter(parameter: Mapping[str, Any]) -> str | None:
    """Returns what is wrong with the approved values of a parameter."""
    kind = parameter.get("type")
    if kind == "text":
        return (
            None if parameter.get("choices") else "choices must contain 1 to 256 strings of at most 200 characters each"
        )
    least, most = parameter.get("least"), parameter.get("most")
    if kind == "integer":
        is_range = type(least) is int and type(most) is int and least <= most
        return None if is_range else "least and most must be integers below 2^53, and least must not exceed most"
    if kind == "date":
        is_range = is_time(least, DAY) and is_time(most, DAY) and str(least) <= str(most)
        return None if is_range else "least and most must be dates such as 2025-01-31, and least must not be after most"
    return f"unknown variant `{kind}`, expected one of `date`, `integer`, `text`"
