"""The room on a clean room in memory: what it refuses, computes, keeps, and answers after a fault."""

from __future__ import annotations

import hashlib
from dataclasses import replace
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest
from cgs import CgsError, CleanRoom, Consent, ConsentMissing, NotFound, Question, Refused, Unavailable
from cgs.data import DESCRIPTION_HEADER
from cgs.testing import FakeCleanRoom
from cgs.testing import sidecar as testing_sidecar

from answers import room as rooms
from answers.agreed import digest
from answers.database import Database
from answers.figures import encoded
from answers.room import Room, failure_code, release_time, until_moment

if TYPE_CHECKING:
    from pathlib import Path

TABLE = {
    "data": "ada/patients",
    "budget": "privacy of people",
    "person": {"column": "person", "kind": "id"},
    "rows": "one",
    "columns": {"ward": {"type": "text", "choices": ["heart", "lungs", "brain"]}},
}
ANALYSIS = {
    "language": "people_3",
    "text": "people in patients\nby patients.ward",
    "amounts": {"privacy of people": "10"},
    "smallestGroup": 10,
}


def rows(heart: int, lungs: int) -> bytes:
    """Returns patients of two wards."""
    wards = ["heart"] * heart + ["lungs"] * lungs
    return ("person\tward\n" + "".join(f"{number}\t{ward}\n" for number, ward in enumerate(wards))).encode()


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets answers leave soon."""
    monkeypatch.setattr(rooms, "FIRST_MOMENT", 0.01)


def contract(**changes: Any) -> FakeCleanRoom:
    """Returns a clean room whose parties have agreed on a table and an analysis."""
    about: dict[str, Any] = {
        "data": {"ada/patients": rows(400, 300)},
        "budgets": {"privacy of people": "40"},
        "budget_units": {"privacy of people": "rho"},
        "tables": {"patients": TABLE},
        "analyses": {"wards": ANALYSIS},
    }
    return FakeCleanRoom(**{**about, **changes})


def people(answer: dict[str, Any]) -> list[Any]:
    """Returns the number of people in each group."""
    return list(answer["measures"][0]["values"])


def run(folder: Path) -> None:
    """Answers all questions that are open."""
    room = Room(CleanRoom(), folder)
    try:
        room.run(wait=0)
    finally:
        room.close()


def test_a_question_has_one_charge_and_one_answer(tmp_path: Path) -> None:
    with contract() as fake:
        id = fake.ask("wards")
        run(tmp_path)
        answer = fake.answers[id]
        [by] = answer["by"]
        assert (by["heading"], by["labels"][:3]) == ("patients.ward", ["heart", "lungs", "brain"])
        # The noise reaches 5 in fewer than one of 10^9 tests.
        assert people(answer)[:3] == [pytest.approx(400, abs=4), pytest.approx(300, abs=4), None]
        ready, opened = fake.events
        languages = ["people_3"]
        assert ready == {"ready": "answers", "version": "0.1.3", "languages": languages, "features": ["show"]}
        assert opened["table"] == "patients"
        assert fake.releases == ["ada/patients"]
        assert [str(budget.left) for budget in CleanRoom().budgets()] == ["30.000"]
        assert not list((tmp_path / "attempts").iterdir())


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"data": {"ada/others": b""}}, "DataMissing"),
        ({"tables": {}}, "TableNotAccepted"),
        ({"tables": {"patients": {**TABLE, "columns": 5}}}, "TableNotAccepted"),
        ({"analyses": {"wards": {**ANALYSIS, "text": "people in patients\nby patients.age"}}}, "AnalysisNotUnderstood"),
        ({"analyses": {"wards": {**ANALYSIS, "amounts": {"time": "0.001"}}}}, "BudgetNotCharged"),
    ],
)
def test_what_cannot_be_begun_is_free(changes: dict[str, Any], code: str, tmp_path: Path) -> None:
    units = {"privacy of people": "rho", "time": "rho"}
    with contract(**changes, budgets={"privacy of people": "20", "time": "0.01"}, budget_units=units) as fake:
        id = fake.ask("wards")
        run(tmp_path)
        assert fake.failures == {id: code}
        assert fake.answers == {}
        assert [str(budget.left) for budget in CleanRoom().budgets()] == ["20.000", "0.010"]


@pytest.mark.parametrize("language", ["people_1", "people_2"])
def test_a_waiting_question_in_a_retired_language_fails_for_free(language: str, tmp_path: Path) -> None:
    with contract() as fake:
        id = fake.ask("wards")
        # Such a question can no longer be asked.
        fake._contract.analyses["wards"]["language"] = fake._questions.asked[id].run.language = language
        run(tmp_path)
        assert (fake.failures, fake.answers, fake.releases) == ({id: "AnalysisNotUnderstood"}, {}, [])
        assert CleanRoom().budgets()[0].left == 40


@pytest.mark.parametrize("is_signed", [True, False])
def test_file_is_read_only_once_its_description_is_signed(
    is_signed: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    serve = testing_sidecar.part_of

    def labelled(*request: Any) -> Any:
        answer = serve(*request)
        answer.headers[DESCRIPTION_HEADER] = digest(TABLE if is_signed else {**TABLE, "mostRows": 5})
        return answer

    monkeypatch.setattr(testing_sidecar, "part_of", labelled)
    with contract() as fake:
        id = fake.ask("wards")
        run(tmp_path)
        assert fake.failures == ({} if is_signed else {id: "InputReplaced"})
        assert [str(budget.left) for budget in CleanRoom().budgets()] == ["30.000" if is_signed else "40.000"]


def test_a_question_in_another_language_is_left_to_other_workloads(tmp_path: Path) -> None:
    with contract(analyses={"wards": {**ANALYSIS, "language": "sql"}}) as fake:
        id = fake.ask("wards")
        run(tmp_path)
        assert (fake.answers, fake.failures) == ({}, {})
        assert [question.id for question in CleanRoom().questions(wait=0)] == [id]


def test_tables_are_answered_on_their_own_budgets(tmp_path: Path) -> None:
    hashed = hashlib.sha256(b"7@a.example").hexdigest()
    emails = {**TABLE, "budget": "rho", "person": {"column": "person", "kind": "email"}}
    hashes = {**emails, "data": "ada/hashes", "person": {"column": "person", "kind": "email-sha256"}, "columns": {}}
    second = {**ANALYSIS, "amounts": {"rho": "1000"}, "smallestGroup": 1}
    with contract(
        data={
            "ada/patients": rows(400, 300),
            "ada/emails": b"person\tward\n7@a.example\theart\n8@a.example\theart\n",
            "ada/hashes": f"person\n{hashed}\n".encode(),
        },
        tables={"patients": TABLE, "emails": {**emails, "data": "ada/emails"}, "hashes": hashes},
        analyses={
            "wards": ANALYSIS,
            "alone": {**second, "text": "people in emails"},
            # The loaded email addresses must be hashed differently for this join.
            "joined": {**second, "text": "people in emails and hashes"},
        },
        budgets={"privacy of people": "10", "rho": "2000"},
        budget_units={"privacy of people": "rho", "rho": "rho"},
    ) as fake:
        ids = [fake.ask(name) for name in ("wards", "alone", "joined")]
        run(tmp_path)
        wards, alone, joined = (fake.answers[id] for id in ids)
        assert abs(people(wards)[0] - 400) < 5
        # At this rho, the probability of any noise is e^-500.
        assert [answer["measures"][0]["values"] for answer in (alone, joined)] == [[2], [1]]
        assert [budget.left for budget in CleanRoom().budgets()] == [0, 0]


def test_the_room_refuses_a_budget_in_the_wrong_unit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with contract() as fake:
        id = fake.ask("wards")
        # The service refuses such an analysis too, so only the room sees the other unit.
        budgets = CleanRoom.budgets
        monkeypatch.setattr(CleanRoom, "budgets", lambda room: [replace(one, unit=None) for one in budgets(room)])
        run(tmp_path)
        assert (fake.failures, fake.answers) == ({id: "BudgetNotCharged"}, {})
        assert CleanRoom().budgets()[0].left == 40


def test_a_paid_question_whose_data_stays_away_fails_with_the_usual_length(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lose_file(*_: object) -> None:
        raise NotFound("DataNotFound", "The file is gone.")

    with contract() as fake:
        answered = fake.ask("wards")
        run(tmp_path)
        id = fake.ask("wards")
        next(iter(CleanRoom().questions(wait=0, languages=["people_3"]))).begin()
        monkeypatch.setattr(CleanRoom, "open", lose_file)
        for _ in range(rooms.MOST_ATTEMPTS + 1):
            assert id not in fake.answers
            run(tmp_path)
        assert "The file is gone." in fake.answers[id]["failure"]
        assert len(encoded(fake.answers[id])) == len(encoded(fake.answers[answered]))


def test_a_fault_in_the_rows_is_an_answer(tmp_path: Path) -> None:
    with contract(data={"ada/patients": b"person\tward\n1\theart\theart\n"}) as fake:
        id = fake.ask("wards")
        run(tmp_path)
        assert fake.failures == {}
        assert "Line 2" in fake.answers[id]["failure"]
        assert [str(budget.left) for budget in CleanRoom().budgets()] == ["30.000"]


def test_the_text_of_an_unknown_fault_stays_in_the_room(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise ZeroDivisionError("a row of ada")

    monkeypatch.setattr(rooms, "exact", fail)
    with contract() as fake:
        id = fake.ask("wards")
        run(tmp_path)
        assert "ZeroDivisionError in fail" in fake.answers[id]["failure"]
        assert "a row of ada" not in str(fake.answers)


def test_a_fault_before_the_charge_leaves_the_other_questions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    content = Room._content

    def fail_once(*_: object) -> dict[str, Any]:
        monkeypatch.setattr(Room, "_content", content)
        raise ZeroDivisionError

    monkeypatch.setattr(Room, "_content", fail_once)
    with contract() as fake:
        fake.ask("wards")
        fake.ask("wards")
        run(tmp_path)
        assert len(fake.answers) == 1
        assert fake.failures == {}
        assert [str(budget.left) for budget in CleanRoom().budgets()] == ["30.000"]


@pytest.mark.parametrize("wards", [3, 60])
def test_failures_are_as_long_as_numbers(wards: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    columns = {"ward": {"type": "text", "choices": ["heart", "lungs", *map(str, range(2, wards))]}}
    with contract(tables={"patients": {**TABLE, "columns": columns}}) as fake:
        answered = fake.ask("wards")
        run(tmp_path)
        monkeypatch.setattr(rooms, "exact", None)
        failed = fake.ask("wards")
        run(tmp_path)
        assert "failure" in fake.answers[failed]
        lengths = [len(encoded(fake.answers[id])) for id in (answered, failed)]
        assert lengths[0] == lengths[1]
        assert (lengths[0] > 2048) == (wards == 60)


def test_a_question_that_stops_the_room_is_given_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def stop(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(rooms, "exact", stop)
    with contract() as fake:
        id = fake.ask("wards")
        for _ in range(rooms.MOST_ATTEMPTS):
            with pytest.raises(KeyboardInterrupt):
                run(tmp_path)
        assert fake.answers == {}
        run(tmp_path)
        assert fake.answers[id]["failure"] == rooms.STOPPED
        assert [str(budget.left) for budget in CleanRoom().budgets()] == ["30.000"]


def test_data_are_read_again_only_if_they_are_new(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    loads = []
    load = Database.load

    def counted(self: Database, *loaded: Any, uses_sha256: bool) -> None:
        loads.append(loaded[0].name)
        load(self, *loaded, uses_sha256=uses_sha256)

    monkeypatch.setattr(Database, "load", counted)
    patients = tmp_path / "patients"
    patients.write_bytes(rows(400, 300))
    with contract(data={"ada/patients": patients}) as fake:
        first = fake.ask("wards")
        room = Room(CleanRoom(), tmp_path)
        room.run(wait=0)
        fake.ask("wards")
        room.run(wait=0)
        assert loads == ["patients"]
        patients.write_bytes(rows(40, 900))
        last = fake.ask("wards")
        room.run(wait=0)
        room.close()
        assert loads == ["patients", "patients"]
        assert people(fake.answers[first])[1] < 320
        assert people(fake.answers[last])[1] > 880


def test_rows_of_other_tables_are_forgotten_if_the_disk_is_short(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    analyses = {name: {**ANALYSIS, "text": f"people in {name}"} for name in ("patients", "guests")}
    with contract(tables={"patients": TABLE, "guests": TABLE}, analyses=analyses) as fake:
        room = Room(CleanRoom(), tmp_path)
        for name in analyses:
            fake.ask(name)
        room.run(wait=0)
        assert room._loaded.keys() == analyses.keys()
        monkeypatch.setattr(Database, "is_crowded", lambda _: True)
        id = fake.ask("guests")
        room.run(wait=0)
        assert list(room._loaded) == ["guests"]
        assert abs(people(fake.answers[id])[0] - 700) < 5
        room.close()


def test_a_question_outlasts_withdrawn_consent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise ConsentMissing("UserDocumentRuntimeOptionDisabled", "Consent to the table is withdrawn.")

    def lose_key(*_: object) -> None:
        raise NotFound("SecretNotFound", "The key is deleted.")

    with contract() as fake:
        id = fake.ask("wards")
        with monkeypatch.context() as patched:
            patched.setattr(Question, "answer", refuse)
            for _ in range(rooms.MOST_ATTEMPTS + 1):
                run(tmp_path)
        with monkeypatch.context() as patched:
            patched.setattr(CleanRoom, "consent", lambda *_, **__: Consent(False, "withdrawn"))
            run(tmp_path)
        with monkeypatch.context() as patched:
            patched.setattr(CleanRoom, "open", lose_key)
            run(tmp_path)
        assert (fake.answers, fake.failures) == ({}, {})
        run(tmp_path)
        assert abs(people(fake.answers[id])[0] - 400) < 5
        assert [str(budget.left) for budget in CleanRoom().budgets()] == ["30.000"]


def test_a_question_outlasts_a_server_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object, **__: object) -> None:
        raise Refused("InternalError", "A passing fault.", 500)

    with contract() as fake:
        id = fake.ask("wards")
        with monkeypatch.context() as patched:
            patched.setattr(CleanRoom, "open", fail)
            run(tmp_path)
        assert (fake.answers, fake.failures) == ({}, {})
        run(tmp_path)
        assert "measures" in fake.answers[id]


def test_a_question_waits_for_a_release_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise Refused("LimitReached", "Contract 'trial' has reached its limit of 1 secret releases.", 403)

    with contract() as fake:
        id = fake.ask("wards")
        with monkeypatch.context() as patched:
            patched.setattr(CleanRoom, "open", refuse)
            run(tmp_path)
        assert (fake.answers, fake.failures, fake.events[-1]["code"]) == ({}, {}, "LimitReached")
        assert "key release limit" in fake.events[-1]["message"]
        run(tmp_path)
        assert "measures" in fake.answers[id]


@pytest.mark.parametrize(
    "why",
    [
        Unavailable("OwnerServiceUnavailable", "https://vault.example is sealed.", 503, "unwrapping the data key"),
        Refused("OwnerServiceRefused", "https://vault.example has no role.", 403, "signing in to the key service"),
        NotFound("DataNotFound", "https://vault.example has no such file.", 404, "reading the encrypted file"),
    ],
    ids=lambda why: why.code,
)
def test_a_question_waits_for_an_owners_service(
    why: CgsError, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise why

    def attempt(times: int, owner: type, method: str) -> str:
        with monkeypatch.context() as patched:
            patched.setattr(owner, method, fail)
            for _ in range(times):
                room.run(wait=0)
        assert (fake.answers, fake.failures) == ({}, {})
        return str(CleanRoom().budgets()[0].left)

    with contract() as fake:
        id = fake.ask("wards")
        room = Room(CleanRoom(), tmp_path)
        assert attempt(2, CleanRoom, "open") == "40.000"
        assert why.message in caplog.text
        (event,) = (event for event in fake.events if "ready" not in event)
        assert (event["data"], event["code"], event["step"]) == ("ada/patients", why.code, why.step)
        assert "ada must" in event["message"]
        assert "vault.example" not in str(event)
        # The service fails during the read, which follows the charge, and then stays unavailable.
        assert attempt(1, Database, "load") == "30.000"
        assert attempt(rooms.MOST_ATTEMPTS + 1, CleanRoom, "open") == "30.000"
        room.run(wait=0)
        room.close()
        assert abs(people(fake.answers[id])[0] - 400) < 5
        assert str(CleanRoom().budgets()[0].left) == "30.000"


def test_the_release_time_follows_from_the_sizes_of_the_files(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rooms, "FIRST_MOMENT", 5.0)
    assert release_time([], []) == 5
    assert [release_time([], [], work) for work in (4, 125, 10_000)] == [5, 30, 65]
    assert release_time([33 << 20, 100 << 20], []) == release_time([63 << 20, 65 << 20], []) == 5 + 1 + 2
    assert release_time([33 << 20, 100 << 20], [33 << 20]) == 5 + 1 + 2 + 8
    assert release_time([33 << 20, 100 << 20], [33 << 20], work=3) == 5 + 3 * (1 + 2) + 8
    assert [passed + until_moment(passed, 8) for passed in (0.2, 7.9, 8.1, 17, 33)] == [8, 8, 16, 32, 64]


def test_the_release_time_counts_from_the_charge(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(now=0.0, pauses=[])
    begin = Question.begin

    def delayed_begin(question: Question) -> None:
        clock.now += 4.5
        begin(question)

    monkeypatch.setattr(rooms, "FIRST_MOMENT", 5.0)
    monkeypatch.setattr(rooms, "time", SimpleNamespace(monotonic=lambda: clock.now, sleep=clock.pauses.append))
    monkeypatch.setattr(Question, "begin", delayed_begin)
    patients = tmp_path / "patients"
    patients.write_bytes(rows(400, 300))
    size = patients.stat().st_size
    with contract(data={"ada/patients": patients}) as fake:
        fake.ask("wards")
        fake.ask("wards")
        run(tmp_path)
    # The second question finds the rows loaded.
    assert clock.pauses == [release_time([size], [size]), release_time([size], [])]


def test_table_withheld_from_trusted_host_counts_as_missing_consent() -> None:
    assert failure_code(Refused("TrustedHostNotAllowed", "The owner has not allowed it.")) == "ConsentMissing"


def test_a_query_outlasts_a_recovery(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise Refused("ServiceNotProven", "The service has a new key", 502)

    def unconfirmed(*_: object, **__: object) -> Consent:
        return Consent(False, "Ada is away", "RecoveryNotConfirmed")

    with contract() as fake:
        id = fake.ask("wards")
        for name, replacement in [("open", refuse), ("consent", unconfirmed)]:
            with monkeypatch.context() as patched:
                patched.setattr(CleanRoom, name, replacement)
                run(tmp_path)
            assert (fake.answers, fake.failures) == ({}, {})
        run(tmp_path)
        assert "measures" in fake.answers[id]
