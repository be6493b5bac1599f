"""What voters are shown of amendments, files and SQL, and what older commands may sign."""

from __future__ import annotations

import hashlib
import json
import re
from typing import TYPE_CHECKING

import pytest

from organisations import HOST, PATIENTS, Organisation, Partners, partners
from web_pages import Browser

if TYPE_CHECKING:
    from collections.abc import Iterator

OWNERS = "--owner ada --owner birch"
SQL = "SELECT ward, count(*) -- Only 5 wards.\nFROM patients GROUP BY ward\n"


@pytest.fixture(scope="module")
def everybody(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Partners]:
    with partners(tmp_path_factory.mktemp("texts")) as all_of_them:
        all_of_them.found("ada", "birch")
        (all_of_them["ada"].home / "patients.csv").write_text(PATIENTS)
        yield all_of_them


@pytest.fixture(scope="module")
def browser(everybody: Partners) -> Browser:
    return Browser(everybody["ada"])


def approve(member: Organisation, options: str = "") -> None:
    [command] = re.findall(r"^to approve: (.*)$", member.run(f"cgs review {options}"), re.MULTILINE)
    member.run(command)


def agree(everybody: Partners, contract: str, purpose: str) -> None:
    everybody.propose(contract, purpose)
    for owner in ("ada", "birch"):
        approve(everybody[owner], contract)


def page_of(member: Organisation, contract: str) -> str:
    return f"/ui/proposals/{member.json(f'cgs contract show {contract}')['proposalId']}"


def test_amendment_leads_with_its_marked_changes(everybody: Partners, browser: Browser) -> None:
    helio, ada = everybody[HOST], everybody["ada"]
    text = "".join(f"{number}. The parties keep record {number}.\n\n" for number in range(1, 120))
    (helio.home / "long.md").write_text(text + "120. The host must not sell the results.\n")
    helio.run(f"cgs contract propose long --file long.md --for jobs {OWNERS} --until 2098-01-01 --vote")
    for owner in ("ada", "birch"):
        approve(everybody[owner], "long")
    (helio.home / "long.md").write_text(text + "120. The host may sell the results.\n")
    helio.run("cgs contract amend long --file long.md --until 2099-01-01 --vote")

    shown = ada.run("cgs review long-2")
    lines = [line for line in shown.splitlines() if line]
    assert lines[1].startswith("Changes to the text of long: 1 of 120 clauses"), shown
    assert lines[2] == "  | 119. The parties keep record 119."
    assert lines[4] == "  | 120. The host [-must not-]{+may+} sell the results."
    assert "[-2097;-]{+2098;+}" in lines[6] and len(lines) < 22, shown
    page = browser.source(page_of(ada, "long-2"))
    assert page.index("<del>must not</del> <ins>may</ins>") < page.index("<ins>2098;</ins>") < page.index("record 1.")

    # A profile that has not read the old text cannot rely on the service's comparison.
    for record in (ada.home / ".config").rglob("*"):
        if record.is_file() and "must not sell" in record.read_text(errors="replace"):
            record.unlink()
    assert "  | 1. The parties keep record 1." in ada.run("cgs review long-2")
    ada.run(re.findall(r"^to reject: +(.*)$", shown, re.MULTILINE)[0])


def test_any_file_is_signed_by_its_digest_and_a_stray_copy_is_refused(everybody: Partners) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    content = b"PK\x03\x04" + bytes(2_000_000)
    (ada.home / "Lease.DOCX").write_bytes(content)
    assert "Prefer PDF" in ada.run("cgs contract create word --file Lease.DOCX --allow-unreviewed")
    shown = ada.run("cgs contract show word")
    assert "Lease.DOCX" in shown and hashlib.sha256(content).hexdigest() in shown and "cgs-pdf" not in shown

    (ada.home / "lease.md").write_text("Lease\n\n1. The data stay in Zürich.\n")
    (birch.home / "same.md").write_text("\ufeffLease\r\n\r\n1. The data stay in Zürich.\r\n")
    (birch.home / "other.md").write_text("Lease\n\n1. The data leave.\n")
    ada.run("cgs contract create lease --file lease.md --party ada --party birch --allow-unreviewed")
    ada.run("cgs contract propose lease --vote")
    [item] = birch.json("cgs review lease")
    refused = birch.run(f"cgs review lease --copy other.md --approve --digest {item['digest']}", code=1)
    assert "your copy matches nothing" in refused
    birch.run(f"cgs review lease --copy same.md --approve --digest {item['digest']} --reason checked")
    assert "checked" in birch.run(f"cgs proposal show {item['item']}")
    assert "your copy matches nothing" in birch.run("cgs review lease --copy same.md", code=1)


@pytest.mark.parametrize("is_sealed", [False, True])
def test_each_voter_supplies_its_own_pdf(everybody: Partners, browser: Browser, is_sealed: bool) -> None:
    helio, ada, birch = (everybody[name] for name in (HOST, "ada", "birch"))
    contract = f"pdf-{is_sealed}".lower()
    content = f"%PDF-1.7 {contract}"
    digest = hashlib.sha256(content.encode()).hexdigest()
    for member in (helio, birch):
        (member.home / "lease.pdf").write_text(content)
    (birch.home / "other.pdf").write_text("%PDF-1.7 other")
    parties = "--party helio --party ada --party birch" + " --sealed" * is_sealed
    helio.run(f"cgs contract create {contract} --file lease.pdf {parties} --allow-unreviewed")
    assert "copy of" in helio.run(f"cgs contract propose {contract} --vote", code=1)
    helio.run(f"cgs contract propose {contract}")
    page = page_of(ada, contract)
    actions = json.dumps(birch.json(f"cgs proposal show {contract}")["actions"])
    assert (digest in actions, "lease.pdf" in actions) == (not is_sealed, not is_sealed)

    [item] = birch.json(f"cgs review {contract}")
    for copy, status in (("", "has not been compared"), ("--copy other.pdf", "DIFFERENT")):
        shown = birch.run(f"cgs review {contract} {copy}")
        assert digest in shown and status in shown and "to approve" not in shown
        birch.run(f"cgs review {contract} {copy} --approve --digest {item['digest']}", code=1)
    if is_sealed:
        refused = birch.run(f"cgs review {contract} {item['item']} --reject --reason price", code=1)
        assert "could reveal the sealed text" in refused and 'name="reason"' not in browser.source(page)
    for member in (birch, helio):
        approve(member, f"{contract} --copy lease.pdf")

    browser.upload(page, "copy", "%PDF-1.7 other")
    assert "You cannot approve" in browser.read(page)
    with pytest.raises(OSError, match="409"):
        browser.submit(page, "vote", vote="yes")
    browser.upload(page, "copy", content)
    assert f"Sign: approve {contract}" in browser.read(page)
    browser.submit(page, "vote", vote="yes")
    assert ada.json(f"cgs contract show {contract}")["state"] == "Accepted"


def test_approvers_read_checked_sql_and_give_a_reason(everybody: Partners, browser: Browser) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    agree(everybody, "stats", "queries")
    ada.run("cgs data provide stats patients.csv --allow-trusted-host --person patient --publish-values")
    (birch.home / "wards.sql").write_text(SQL)
    birch.run("cgs query propose stats wards.sql")
    lines = ada.run("cgs review stats wards").splitlines()
    assert lines[1:4] == ["SQL from birch:", "  | SELECT ward, count(*)", "  unchecked comment: -- Only 5 wards."]
    page = browser.read("/ui/user-documents/stats.wards")
    assert "Proposed by birch" in page and page.index("Unchecked comment: -- Only 5") < page.index("by patients.ward")

    # The SQL is no part of what is signed, so older clients read the same document as before.
    document = birch.json("cgs user-document show stats.wards")
    assert "SELECT" not in json.dumps(document["data"])
    ada.run("cgs review stats wards --reject --reason 'too fine'")
    for command in ("status", "user-document show stats.wards"):
        assert "too fine" in birch.run(f"cgs {command}"), command
    assert "ada rejected this analysis: too fine" in browser.read("/ui/user-documents/stats.wards")

    # A new text leaves the label behind.
    document["data"]["analysis"]["text"] = "people in patients"
    (birch.home / "changed.json").write_text(json.dumps(document["data"]))
    version = birch.json("cgs user-document show stats.wards")["version"]
    birch.run(f"cgs user-document update stats.wards --file changed.json --version {version}")
    birch.run("cgs user-document propose stats.wards")
    for shown in (ada.run("cgs review stats wards"), browser.read("/ui/user-documents/stats.wards")):
        assert "translates it to another query" in shown and "SELECT" not in shown
    browser.submit("/ui/user-documents/stats.wards", "vote", vote="no", reason="no SQL")
    assert "no SQL" in birch.run("cgs status")

    # Only its author can correct a rejected query under its name, and nobody can replace an open one.
    assert "has rejected this query" in birch.run("cgs query run stats wards", code=4)
    (ada.home / "wards.sql").write_text(SQL)
    assert "exists with other content" in ada.run("cgs query propose stats wards.sql", code=5)
    birch.run("cgs query propose stats wards.sql")
    assert "SQL from birch:" in ada.run("cgs review stats wards")
    (birch.home / "wards.sql").write_text("SELECT count(*) FROM patients")
    assert "exists with other content" in birch.run("cgs query propose stats wards.sql", code=5)


def test_member_signs_no_job_that_it_cannot_verify(everybody: Partners, browser: Browser) -> None:
    ada, birch = everybody["ada"], everybody["birch"]
    agree(everybody, "study", "jobs")
    ada.run("cgs data provide study patients.csv --allow-trusted-host")
    (birch.home / "count.py").write_text("print(1)\n")
    birch.run("cgs job propose study count.py --input ada/patients")
    data = birch.json("cgs user-document show study.count.job-1")["data"]
    data["analysis"]["amounts"] = {}
    (birch.home / "copy.json").write_text(json.dumps(data))
    birch.run("cgs user-document create study.copy.job-1 --contract study --file copy.json --approver ada")
    birch.run("cgs user-document propose study.copy.job-1")
    shown = ada.run("cgs review study copy")
    assert "cannot verify the job" in shown and "to approve" not in shown
    digest = ada.json("cgs review study copy")[0]["digest"]
    assert "cannot verify the job" in ada.run(f"cgs review study copy --approve --digest {digest}", code=1)
    with pytest.raises(OSError, match="4"):
        browser.submit("/ui/user-documents/study.copy.job-1", "vote", vote="yes")
    assert birch.json("cgs user-document show study.copy.job-1")["state"] == "Proposed"
