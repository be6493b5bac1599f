"""Parsing a job, and the length and content of its answers."""

import json
from functools import reduce

import pytest
from job_documents import ADA, NAME, job_analysis

from cgs_jobs.answer import build_answer
from cgs_jobs.approval import document_digest
from cgs_jobs.archive import MAX_FILES
from cgs_jobs.job import InvalidJobError, Job
from cgs_jobs.model import Outcome, OutputFile, RunRecord

RANGES = {
    "age": {"type": "integer", "least": 1, "most": 10},
    "day": {"type": "date", "least": "2025-01-01", "most": "2025-12-31"},
    "ward": {"type": "text", "choices": ["heart", "1"]},
}
VALUES = {"age": 10, "day": "2025-01-01", "ward": "heart"}


def test_job_has_the_documents_inputs_and_limits():
    job = Job.parse(NAME, {"analysis": job_analysis()})
    assert (job.script.name, job.store, job.limits.archive_bytes) == ("train", "service", 32 << 10)
    assert [one.file_name for one in job.inputs] == ["patients.csv", "claims"]
    assert job.inputs[0].secret_id == f"{ADA}_patients"


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("language", "sql"),
        ("amounts", {}),
        ("text", 1),
        ("job/kind", "shell"),
        ("job/network", True),
        ("job/errors", "none"),
        ("job/errors", None),
        ("job/inputs", {}),
        ("job/inputs", {"../x": job_analysis()["job"]["inputs"]["claims"]}),
        ("job/inputs/claims/format", "csv/../x"),
        ("job/inputs/claims/format", "csv\n"),
        ("job/inputs/claims/owner", "ada/b"),
        ("job/inputs/claims/version", "granted"),
        ("job/inputs/claims/laterVersions", "false"),
        ("job/inputs/claims", {**job_analysis()["job"]["inputs"]["claims"], "isCode": True, "laterVersions": True}),
        ("job/limits", {"seconds": 1}),
        ("job/limits/seconds", True),
        ("job/limits/seconds", 0),
        ("job/store", {"kind": "host", "path": "elsewhere"}),
        ("job/store", {"kind": "owner", "input": "other", "location": "https://store.example/"}),
    ],
)
def test_unknown_or_malformed_field_is_refused(path, value):
    analysis = job_analysis()
    *parents, field = path.split("/")
    reduce(dict.__getitem__, parents, analysis)[field] = value
    with pytest.raises(InvalidJobError):
        Job.parse(NAME, {"analysis": analysis})


@pytest.mark.parametrize(
    "change",
    [{"age": 0}, {"age": 11}, {"age": True}, {"age": "1"}, {"day": "2025-02-30"}, {"day": "2025-W02-1"},
     {"day": "2026-01-01"}, {"ward": "skin"}, {"ward": 1}, {"other": 1}],
)  # fmt: skip
def test_parameters_must_be_within_their_ranges(change):
    job = Job.parse(NAME, {"analysis": job_analysis(parameters=RANGES)})
    job.check_parameters(VALUES)
    with pytest.raises(InvalidJobError):
        job.check_parameters({**VALUES, **change})


@pytest.mark.parametrize(
    "language",
    [
        {"language": "job_1"},
        {"language": "job_2", "environment": {"digest": "", "packages": {}}},
        {"language": "job_3", "environment": {"digest": "", "packages": {}}, "kind": "pyspark", "workers": 1},
    ],
    ids=lambda fields: fields["language"],
)
@pytest.mark.parametrize(
    ("file_format", "errors", "tables", "shows_errors"),
    [
        ("parquet", {}, set(), True),
        ("parquet", {"errors": "summary"}, set(), False),
        ("table.parquet", {}, {"claims"}, False),
        ("table.parquet.parts", {}, {"claims"}, False),
        ("table.parquet", {"errors": "details"}, {"claims"}, True),
    ],
)
def test_imported_table_withholds_messages_unless_signed_for(language, file_format, errors, tables, shows_errors):
    analysis = job_analysis()
    analysis["job"] |= language | errors
    analysis["language"] = analysis["job"].pop("language")
    analysis["job"]["inputs"]["claims"]["format"] = file_format
    job = Job.parse(NAME, {"analysis": analysis})
    assert (job.script.tables, job.script.shows_errors) == (tables, shows_errors)
    assert job.inputs[1].is_directory == file_format.endswith(".parts")


def test_digest_is_that_of_compact_json_in_the_given_order():
    # printf '%s' '{"b":"é\t","a":1}' | sha256sum
    assert document_digest({"b": "é\t", "a": 1}) == "6360291ac7ad6bd15a57d4c1c3839afc327073d3325a4907e3d5d4e0f027f705"


def test_leaf_is_keyed_with_the_files_salt():
    # printf '%s 3 é.csv' $(printf 'a%.0s' {1..64}) | openssl dgst -sha256 -mac HMAC -macopt hexkey:0101…01
    file = OutputFile(name="é.csv", size=3, sha256="a" * 64, salt="01" * 32)
    assert file.leaf == "56467a440b207ac375035956f4823c6e8fba74a3716fe8b315dca34c2a1fda47"


def test_all_answers_of_a_job_have_one_length():
    file = OutputFile(name="x", size=1, sha256="a" * 64, salt="01" * 32)
    lengths = set()
    for outcome in Outcome:
        for count, run in [(0, "r"), (1, "run"), (MAX_FILES, "r" * 64)]:
            record = RunRecord(outcome=outcome, exit_status=0, signal=None, seconds=1, files=(file,) * count, notes=())
            answer = build_answer("d" * 64, {"patients": "a" * 64}, record, {"file": f"{run}.{'0' * 16}.enc"})
            lengths.add((len(json.dumps(answer)), len(json.dumps(answer, separators=(",", ":")))))
    assert len(lengths) == 1
