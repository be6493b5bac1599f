"""Jobs in a simulated clean room, and the examples in `examples/jobs`."""

from __future__ import annotations

import csv
import json
import os
import re
import shutil
from typing import TYPE_CHECKING

import pytest

import tools

if TYPE_CHECKING:
    from pathlib import Path

EXAMPLES = tools.REPOSITORY / "examples/jobs"
PLAIN_RESULTS = """
import json, pandas as pd, statsmodels.api as sm
people = pd.read_csv("patients.csv").merge(pd.read_csv("claims.csv")).query("age >= 50")
features = people[["age", "stays", "refills", "visits"]].assign(Intercept=1)
print(json.dumps(sm.Logit(people["readmitted"], features).fit(disp=False).params.to_dict()))
"""
PLAIN_TRAINING = """
import json, pandas as pd, xgboost
people = pd.read_csv("patients.csv").merge(pd.read_csv("claims.csv"))
test = people.sample(frac=0.25, random_state=0)
training = people.drop(test.index)
features = ["age", "stays", "refills", "visits"]
plain = xgboost.XGBClassifier(n_estimators=60, max_depth=3, learning_rate=0.1, min_child_weight=5, n_jobs=1)
plain.fit(training[features], training["readmitted"])
received = xgboost.Booster({"nthread": 1}, model_file="result/outputs/model.json")
columns = test["readmitted"], plain.predict_proba(test[features])[:, 1], received.inplace_predict(test[features])
print(json.dumps([column.tolist() for column in columns]))
"""


def read_rows(file: Path) -> list[dict[str, str]]:
    """Returns the rows of a CSV file."""
    return list(csv.DictReader(file.read_text().splitlines()))


def read_outputs(result: Path) -> dict[str, bytes]:
    """Returns the output files of an unpacked result."""
    return {file.name: file.read_bytes() for file in (result / "outputs").iterdir()}


def run_example(name: str, directory: Path, *arguments: str) -> tuple[Path, str]:
    """Runs an example, and returns its working directory and its output."""
    output = tools.run([EXAMPLES / name / "run.sh", *arguments], directory, {"TMPDIR": str(directory)})
    [result] = directory.glob("*/result")
    return result.parent, output


@pytest.mark.usefixtures("installed")
def test_job_goes_from_imported_tables_to_a_statement(tmp_path: Path) -> None:
    shutil.copy(EXAMPLES / "regression/train.py", tmp_path)
    tools.run(["python3", EXAMPLES / "tables.py"], tmp_path)
    start = "dev --jobs --data ada/patients=patients.csv --data birch/claims=claims.csv -- bash"
    output = tools.run([tools.CGS, *start.split(), tools.REPOSITORY / "tests/packages/first_job.sh"], tmp_path)
    for expected in (
        "note: The rows of ada/patients and birch/claims are synthetic.",
        "Wrote job-output/outputs/coefficients.csv ",
        "parameter:      min_age is a whole number from 40 to 70.",
        "runs:           At most 3 runs, including failures.",
        "errors:         A failed run shows the error's class, file and line, but not its message.",
        "Standard output:",
        "  | fitted on 2539 people",
        "  | term,coefficient,standard_error",
        "  | Intercept,-2.706",
        "  | age,0.041",
        "Did you mean claims.refills?",
        "person (integer) with patients.ward (text)",
        "warning: The job shows error messages",
        "sum (version 1, 1 run left) stops until it is approved again",
        "approved, but outdated",
        "InputReplaced: The input birch/claims is no longer granted",
    ):
        assert expected in output, output
    tried, failed = ((tmp_path / name).read_text() for name in ("tried.txt", "failed.txt"))
    assert re.search("basic|premium", tried), tried
    assert "ConversionException" in failed and not re.search("basic|premium", failed), failed


@pytest.mark.usefixtures("installed")
def test_synthetic_rows_have_no_nulls_where_the_owner_shares_completeness(tmp_path: Path) -> None:
    (tmp_path / "stays.csv").write_text("age,days,cost\n1,2,3\n4,,NA\n")
    (tmp_path / "nulls.py").write_text(
        "import cgs_job\nrows = cgs_job.table('stays', classic=True)\nprint('no nulls:', list(rows.dropna(axis=1)))\n"
    )
    steps = """
    for option in --share-columns --share-completeness '' --no-share-completeness; do
      cgs --profile ada data provide trial stays.csv --table $option --replace --to "$CGS_DATA_DIR"
      cgs --profile birch job try nulls.py --contract trial --to "tried$option"
    done
    """
    start = "dev --jobs --data ada/stays=stays.csv --data birch/other=stays.csv -- bash -ec"
    output = tools.run([tools.CGS, *start.split(), steps], tmp_path)
    assert re.findall(r"no nulls: (\[.*\])", output) == ["[]", "['age']", "['age']", "[]"], output


@pytest.mark.usefixtures("installed")
def test_guide_script_shows_no_amounts_when_one_cell_is_text(tmp_path: Path) -> None:
    guide = (tools.REPOSITORY / "docs/members/jobs.md").read_text()
    script = guide.partition("file=wards.py\n")[2].partition("```")[0]
    (tmp_path / "wards.py").write_text(script.replace('"mean"', '"sum"'))
    (tmp_path / "a.csv").write_text("person,ward,age\n" + "".join(f"{n},heart,71\n" for n in range(40)))
    (tmp_path / "b.csv").write_text("person,amount\n" + "".join(f"{n},1037.25\n" for n in range(39)) + "39,pending\n")
    line = "job try wards.py --input ada/patients=a.csv --input birch/claims=b.csv --set youngest=60"
    output = tools.run([tools.CGS, *line.split(), "--raw"], tmp_path, code=1)
    assert 'column "amount" holds numbers' in output
    assert "--table" in output
    assert "1037.25" not in output
    output = tools.run([tools.CGS, *line.split()], tmp_path, code=1)
    assert "amount" in output and "line 41" in output
    assert "1037.25" not in output and not (tmp_path / "job-output/outputs").exists()


def test_regression_equals_statsmodels_on_the_plain_files(installed: tools.Installed, tmp_path: Path) -> None:
    directory, _ = run_example("regression", tmp_path)
    rows = read_rows(directory / "result/outputs/coefficients.csv")
    expected = json.loads(tools.run([installed.python, "-c", PLAIN_RESULTS], directory))
    assert {row["term"]: float(row["coefficient"]) for row in rows} == pytest.approx(expected, rel=1e-9)


@pytest.mark.usefixtures("installed")
def test_blind_evaluation_releases_only_one_score(tmp_path: Path) -> None:
    directory, output = run_example("evaluation", tmp_path)
    weights = json.loads((directory / "model.json").read_text())["weights"]
    scores: dict[str, list[float]] = {"0": [], "1": []}
    for row in read_rows(directory / "holdout.csv"):
        scores[row["readmitted"]].append(sum(weight * float(row[name]) for name, weight in weights.items()))
    area = sum(high > low for high in scores["1"] for low in scores["0"]) / len(scores["1"]) / len(scores["0"])
    result = directory / "result"
    assert [file.name for file in (result / "outputs").iterdir()] == ["score.json"]
    assert json.loads((result / "outputs/score.json").read_text()) == {"auc": round(area, 2)}
    assert (result / "stdout.txt").read_text() == (result / "stderr.txt").read_text() == ""
    assert "the second run was refused" in output


@pytest.mark.usefixtures("installed")
def test_overlap_report_leaves_out_small_groups(tmp_path: Path) -> None:
    directory, output = run_example("overlap", tmp_path)
    plans = {row["person"]: row["plan"] for row in read_rows(directory / "claims.csv")}
    patients = read_rows(directory / "patients.csv")
    people = [(row["ward"], plans[row["person"]]) for row in patients if row["person"] in plans]
    counts = {group: people.count(group) for group in set(people)}
    assert min(counts.values()) < 20
    rows = read_rows(directory / "result/outputs/result.csv")
    reported = {(row["ward"], row["plan"]): int(row["people"]) for row in rows}
    assert reported == {group: count for group, count in counts.items() if count >= 20}
    assert "a minimum group size of 1 was refused" in output


@pytest.mark.usefixtures("installed")
@pytest.mark.machine_learning
def test_training_equals_plain_xgboost_and_only_the_insurer_gets_the_model(tmp_path: Path) -> None:
    directory, _ = run_example("training", tmp_path)
    labels, risks, received = json.loads(tools.run([tools.ml_python(), "-c", PLAIN_TRAINING], directory))
    assert received == pytest.approx(risks, abs=1e-6)
    people = list(zip(labels, risks, strict=True))
    pairs = [(high, low) for label, high in people if label for other, low in people if not other]
    auc = sum((high > low) + (high == low) / 2 for high, low in pairs) / len(pairs)
    brier = sum((label - risk) ** 2 for label, risk in people) / len(people)

    reviewed = read_outputs(directory / "ada-review")
    assert sorted(reviewed) == ["metrics.json", "roc.png"]
    assert json.loads(reviewed["metrics.json"]) == {"auc": round(auc, 3), "brier": round(brier, 3)}
    assert reviewed["roc.png"].startswith(b"\x89PNG")
    assert reviewed.items() < read_outputs(directory / "result").items()
    assert read_outputs(directory / "ada-result") == reviewed
    assert not any(b"split_conditions" in file.read_bytes() for file in directory.glob("ada-*/**/*.*"))
    assert (directory / "result/stderr.txt").read_text() == ""


@pytest.mark.usefixtures("installed")
@pytest.mark.machine_learning
@pytest.mark.onnx
def test_onnx_scoring_gives_the_same_files_when_tried_and_run(tmp_path: Path) -> None:
    directory, _ = run_example("scoring", tmp_path, os.environ["CGS_ONNX_MODEL"])
    assert read_outputs(directory / "result") == read_outputs(directory / "tried")
    reviewed = read_outputs(directory / "ada-review")
    assert sorted(reviewed) == ["topics.csv", "topics.png"]
    assert reviewed["topics.png"].startswith(b"\x89PNG")
    # Each message's ID starts with the topic of its template.
    scores = read_rows(directory / "result/outputs/scores.csv")
    assert len(scores) == 36 and sum(row["message"].startswith(row["topic"]) for row in scores) >= 32
    assert (directory / "result/stderr.txt").read_text() == ""
