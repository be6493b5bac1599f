"""A service hands over from one node image to another."""

import json
import shutil
from pathlib import Path

from machines import HOST_ADDRESS, IMAGES, MOCK_ENDORSEMENTS, Guest, Service, build_node_disk, manifest
from ward_study import assert_clean_room_answers, set_up_study

OLD = f"{HOST_ADDRESS}:8080"
NEW = f"{HOST_ADDRESS}:8082"


def second_image(directory: Path) -> Path:
    """Copies the images, and gives the node another kernel command line, and therefore another measurement."""
    shutil.copytree(IMAGES, directory)
    file = manifest("node", directory)
    image = json.loads(file.read_text())
    file.write_text(json.dumps(image | {"commandLine": f"printk.time=1 {image['commandLine']}"}))
    return file


def test_successor_releases_an_earlier_deposit(service: Service, tmp_path: Path) -> None:
    study = set_up_study(service)
    image = second_image(tmp_path / "images")
    study.cgs("deployment guest --policy join.json", image)
    study.cgs("proposal create join.json --vote")
    study.cgs(f"login ada --url {study.url} --image", manifest("node"), "--image", image)
    study.cgs("member rehearse")
    study.cgs(f"node init second --address 0.0.0.0:8082 --published-address {NEW} --join {OLD}")
    disk = build_node_disk(study.directory / "second", MOCK_ENDORSEMENTS)
    successor = Guest.boot("node", disk, ["--forward", f"{NEW}:8082"], image.parent)
    try:
        successor.wait_until(lambda: "waits as a successor" in successor.console())
        assert study.json(f"node replace {OLD} --with {NEW}")["handover"]
        study.power_off()
        first, second = study.json("service verify")["custody"]["keys"]
        assert first["custody"] == second["custody"] == "bound"
        assert first["binding"]["program"] != second["binding"]["program"]

        study.url = f"https://{NEW}"
        (study.directory / "service_cert.pem").write_text(study.cgs("service certificate"))
        study.cgs("deployment guest --policy new-policy.json", manifest("clean-room"), *study.binding())
        study.run("deployment check study")
        study.cgs("policy replace study --file new-policy.json --vote")
        study.cgs("consent give study")
        assert_clean_room_answers(study, tmp_path)
    finally:
        successor.power_off()
