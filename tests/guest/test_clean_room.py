"""The clean room image obtains keys from a node in the node image, and from no other service."""

from pathlib import Path

import pytest

from machines import Guest, Service, build_room_disk
from ward_study import assert_clean_room_answers, set_up_study


@pytest.fixture(scope="module")
def study(service: Service) -> Service:
    return set_up_study(service)


def test_rebooted_node_releases_a_key_to_the_clean_room(study: Service, tmp_path: Path) -> None:
    study.power_off()
    study.boot()
    study.cgs("member confirm-restart")
    assert study.json("service verify")["protection"] == "program-attested"

    assert_clean_room_answers(study, tmp_path)


def test_clean_room_refuses_another_service(study: Service, tmp_path: Path) -> None:
    disk = build_room_disk(study, tmp_path, certificate="keys/ada_cert.pem")
    assert "cgs-init: this VM's host data is" in Guest.boot("clean-room", disk, study.binding()).final_console()


def test_clean_room_refuses_settings_outside_its_list(study: Service, tmp_path: Path) -> None:
    disk = build_room_disk(study, tmp_path, {"attestation_report": "evidence.json"})
    console = Guest.boot("clean-room", disk, study.binding()).final_console()
    assert "cgs-init: " in console and "attestation_report" in console
