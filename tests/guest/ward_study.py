"""A contract whose clean room counts patients by ward."""

import json
from pathlib import Path

import pytest

from approvals import approval
from machines import Guest, Service, build_room_disk, manifest

PEOPLE = 600
ANALYSIS = {
    "language": "people_3",
    "text": "people in patients\nby patients.ward",
    "smallestGroup": 10,
    "amounts": {"privacy of people": "4"},
}


def set_up_study(service: Service) -> Service:
    """Sets up the contract `study` with a table, an analysis and the clean room image's policy."""
    directory = service.directory
    (directory / "study.json").write_text('{"purpose": "testing"}')
    terms = ["--party", "ada", "--reviewer", "ada", "--recipient", "ada", "--budget", "privacy of people: rho 8"]
    service.cgs("contract create study --file study.json", *terms)
    service.cgs("contract propose study --vote")
    service.cgs("deployment guest --policy policy.json", manifest("clean-room"), *service.binding())
    service.run("deployment check study --image", manifest("clean-room"))
    service.cgs("policy propose study --file policy.json --vote")

    rows = [f"p{number}@people.example,{'heart' if number % 3 else 'lungs'}\n" for number in range(PEOPLE)]
    (directory / "patients.csv").write_text("".join(["email,ward\n", *rows]))
    (directory / "patients.json").write_text(service.cgs("table describe patients.csv"))
    (directory / "data").mkdir()
    service.cgs("data provide study patients.csv --description patients.json --publish-values --to data")

    (directory / "wards.json").write_text(json.dumps({"analysis": ANALYSIS}))
    service.cgs("user-document create study.wards --contract study --file wards.json")
    service.cgs("user-document propose study.wards")
    service.cgs(" ".join(approval(service.cgs("review study wards"))))
    return service


def assert_clean_room_answers(study: Service, directory: Path) -> None:
    study.cgs("query run study wards")
    room = Guest.boot("clean-room", build_room_disk(study, directory), study.binding())
    try:
        room.wait_until(lambda: bool(study.json("result list study")))
    finally:
        room.power_off()
    assert "\x1b" not in room.console().partition("cgs-init: ")[2]
    assert [release["kind"] for release in study.json("key-release list study")].count("secret") == 1
    answer = study.json("query run study wards --wait")["answer"]
    groups = zip(answer["by"][0]["labels"], answer["measures"][0]["values"], strict=True)
    counts = {label: people for label, people in groups if people is not None}
    # The margin of error is one person.
    assert counts == pytest.approx({"heart": PEOPLE * 2 / 3, "lungs": PEOPLE / 3}, abs=15)
