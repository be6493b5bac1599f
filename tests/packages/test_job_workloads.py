"""Takes each workload in `tests/workloads` from its proposal to an opened output, on a real service and runner."""

from __future__ import annotations

import csv
import json
import os
import random
import shutil
import statistics
import subprocess
import zipfile
from collections import Counter
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

import tools
from approvals import approval

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

WORKLOADS = tools.REPOSITORY / "tests/workloads"
CLAIMS = "--input ada/patients --input birch/claims"
PRESCRIPTIONS = "--input ada/patients --input birch/prescriptions"
WRITE_PARQUET = "import duckdb; duckdb.read_csv('purchases.csv').write_parquet('purchases', partition_by=['year'])"


@dataclass(frozen=True)
class Opened:
    """The directories into which the parties have unpacked one result."""

    ada: Path
    birch: Path

    def shared(self, name: str) -> Path:
        """Returns an output that both parties must have received."""
        file = self.birch / "outputs" / name
        assert file.read_bytes() == (self.ada / "outputs" / name).read_bytes()
        return file

    def private(self, name: str) -> Path:
        """Returns an output that only Birch may have received."""
        file = self.birch / "outputs" / name
        start = file.read_bytes()[:100]
        assert not any(start in other.read_bytes() for other in self.ada.rglob("*") if other.is_file())
        return file


@dataclass(frozen=True)
class Study:
    """A contract under which Birch writes the jobs and Ada reviews first."""

    trial: tools.Trial
    directory: Path
    environment: str | Path

    def cgs(self, member: str, *words: str | Path) -> str:
        """Runs a command as a member, and returns its output and its notes."""
        return tools.run([tools.CGS, "--profile", member, *words], self.directory, self.trial.settings)

    def provide(self, owner: str, path: Path, *options: str) -> None:
        """Grants a file or a directory under its own name."""
        self.cgs(owner, "data", "provide", "trial", path, *options, "--to", self.trial.about["data"])

    def run(self, source: Path, options: str) -> Opened:
        """Proposes, approves and runs a job, which must succeed, and has both parties review and open the output."""
        name = source.stem
        common: list[str | Path] = ["--name", name, "--environment", self.environment]
        self.cgs("birch", "job", "propose", "trial", source, *common, *options.split())
        self.cgs("ada", "job", "show", "trial", name)
        for member in ("ada", "birch"):
            self.cgs(member, *approval(self.cgs(member, "review", "trial", name)))
        start: list[str | Path] = [tools.CGS, "--profile", "birch", "job", "run", "trial", name, "--wait"]
        variables = os.environ | self.trial.settings
        run = subprocess.check_output(start, env=variables, text=True, timeout=5 * tools.LIMIT).strip()
        archive = list(Path(self.trial.about["outputs"]).glob(f"{run}.*"))
        for member in ("ada", "birch"):
            review = self.directory / f"{run}-{member}-review"
            shown = self.cgs(member, "review", "trial", run, *(f"--file={file}" for file in archive), "--to", review)
            assert json.loads((review / "run.json").read_text())["outcome"] == "succeeded", shown
            assert (review / "stderr.txt").read_text() == ""
            self.cgs(member, *approval(shown))
        for member in ("ada", "birch"):
            self.cgs(member, "result", "open", "trial", run, *archive, "--to", f"{run}-{member}")
        return Opened(self.directory / f"{run}-ada", self.directory / f"{run}-birch")

    def patients_with(self, table: str) -> list[dict[str, str]]:
        """Joins Ada's patients with one of Birch's tables, outside cgs."""
        others = {row["person"]: row for row in read_rows(self.directory / f"{table}.csv")}
        patients = read_rows(self.directory / "patients.csv")
        return [row | others[row["person"]] for row in patients if row["person"] in others]


@contextmanager
def start_study(directory: Path, environment: str | Path, data: list[str]) -> Iterator[Study]:
    """Runs a service and a runner, given the values for `cgs dev --data`."""
    options: list[str | Path] = ["--jobs", "--environment", environment, "--allow-private-outputs"]
    with tools.trial([*options, *(f"--data={one}" for one in data)], directory) as trial:
        trial.hide_governance(directory)
        yield Study(trial, directory, environment)


@pytest.fixture(scope="module")
def study(installed: tools.Installed, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Study]:
    """Runs one service and one runner for all workloads that use the `ml` environment."""
    directory = tmp_path_factory.mktemp("workloads")
    tools.run([installed.python, tools.REPOSITORY / "examples/jobs/tables.py"], directory)
    medications = ["statin", "steroid", "inhaler"]
    rows = [(person, medications[person % 3] if person % 500 else "rare", person % 7) for person in range(1000, 4000)]
    write_rows(directory / "prescriptions.csv", "person,medication,dose", rows)
    data = ["ada/patients=patients.csv", "birch/claims=claims.csv", "birch/prescriptions=prescriptions.csv"]
    with start_study(directory, "ml", data) as started:
        yield started


def read_rows(file: Path) -> list[dict[str, str]]:
    """Returns the rows of a CSV file."""
    return list(csv.DictReader(file.read_text().splitlines()))


def read_numbers(file: Path) -> dict[str, float]:
    """Returns the second column of a CSV file, keyed by the first."""
    return {key: float(value) for key, value in (row.values() for row in read_rows(file))}


def write_rows(file: Path, header: str, rows: Iterable[Iterable[object]]) -> Path:
    """Writes a CSV file, and returns its path."""
    file.parent.mkdir(exist_ok=True)
    with file.open("w", newline="") as stream:
        csv.writer(stream, lineterminator="\n").writerows([header.split(","), *rows])
    return file


def write_images(directory: Path, generator: random.Random) -> None:
    """Writes 40 noisy images of a horizontal line and 40 of a vertical line, each with 8 by 8 bytes."""
    for axis, name in enumerate(["horizontal", "vertical"]):
        (directory / name).mkdir(parents=True)
        for number in range(40):
            pixels = (generator.randrange(80) + 170 * (divmod(at, 8)[axis] == number % 8) for at in range(64))
            (directory / name / f"{number}.gray").write_bytes(bytes(pixels))


def test_mean_outcome_by_medication_omits_rare_medications(study: Study) -> None:
    opened = study.run(WORKLOADS / "medication.sql", PRESCRIPTIONS)
    people = study.patients_with("prescriptions")
    expected = {
        name: statistics.mean(int(row["readmitted"]) for row in people if row["medication"] == name)
        for name in ("statin", "steroid", "inhaler")
    }
    assert read_numbers(opened.shared("result.csv")) == pytest.approx(expected)


def test_patient_scores_reach_only_one_party(study: Study) -> None:
    opened = study.run(WORKLOADS / "reactions.py", f"{PRESCRIPTIONS} --private-output scores.csv=birch:64KiB")
    people = study.patients_with("prescriptions")
    expected = {row["person"]: int(row["dose"]) * (int(row["stays"]) + int(row["age"]) // 10) for row in people}
    assert read_numbers(opened.private("scores.csv")) == expected
    assert (opened.ada / "stdout.txt").read_text() == "scored 2600 patients\n"


@pytest.mark.machine_learning
def test_large_model_from_one_job_is_applied_in_another(study: Study) -> None:
    trained = study.run(WORKLOADS / "forest.py", f"{CLAIMS} --store host --private-output forest.joblib=birch:2MiB")
    model = trained.private("forest.joblib")
    assert model.stat().st_size > 352 << 10
    study.provide("birch", model)
    study.provide("ada", study.directory / "holdout.csv")
    applied = study.run(WORKLOADS / "apply_forest.py", "--input ada/holdout --code-input birch/forest")
    assert float(applied.shared("auc.txt").read_text()) > 0.72


def test_sql_joins_csv_and_parquet_directories(study: Study, installed: tools.Installed, tmp_path: Path) -> None:
    for day, people in enumerate([range(60), range(40, 100)]):
        write_rows(tmp_path / f"impressions/day-{day}.csv", "person,clicks", ((person, 1) for person in people))
    write_rows(tmp_path / "purchases.csv", "person,year,amount", ((one, 2025 + one % 2, one) for one in range(200)))
    tools.run([installed.python, "-c", WRITE_PARQUET], tmp_path)
    study.provide("ada", tmp_path / "impressions", "--table")
    study.provide("birch", tmp_path / "purchases", "--table")
    opened = study.run(WORKLOADS / "audience.sql", "--input ada/impressions --input birch/purchases")
    assert read_numbers(opened.shared("result.csv")) == {"2025": sum(range(0, 100, 2)), "2026": sum(range(1, 100, 2))}


@pytest.mark.machine_learning
def test_project_of_eleven_files_trains_a_private_credit_model(study: Study, tmp_path: Path) -> None:
    generator = random.Random(1)
    project = shutil.copytree(WORKLOADS / "credit", tmp_path / "credit")
    districts, trades = ([round(generator.random(), 3) for _ in range(6250)] for _ in range(2))
    write_rows(project / "districts.csv", "district,district_risk", enumerate(districts))
    write_rows(project / "trades.csv", "trade,trade_risk", enumerate(trades))
    sizes = [file.stat().st_size for file in project.rglob("*.*")]
    assert len(sizes) == 11 and sum(sizes) >= 135_000
    loans, debts = [], []
    for person in range(2000):
        district, trade = generator.sample(range(6250), 2)
        owed = generator.sample(range(500), 2)
        loans.append((person, district, trade, int(districts[district] + trades[trade] + sum(owed) / 500 > 2)))
        debts += [(person, debt) for debt in owed]
    study.provide("ada", write_rows(tmp_path / "debts.csv", "person,debt", debts))
    study.provide("birch", write_rows(tmp_path / "loans.csv", "person,district,trade,defaulted", loans))

    inputs = "--input ada/debts --input birch/loans"
    files = "--main pipeline.py --include queries --include settings.json --include districts.csv --include trades.csv"
    opened = study.run(project, f"{files} {inputs} --private-output model.json=birch:100KiB")
    # Half of the loans default, and only all three features together predict this well.
    assert float(opened.shared("accuracy.txt").read_text()) > 0.9
    model = json.loads(opened.private("model.json").read_text())
    assert model["learner"]["feature_names"] == ["debt", "district_risk", "trade_risk"]


def test_study_in_several_steps_releases_no_intermediate_table(study: Study) -> None:
    opened = study.run(WORKLOADS / "cohort_study", f"--main study.py --include codelist.csv {PRESCRIPTIONS}")
    cohort = [row for row in study.patients_with("prescriptions") if row["medication"] in {"steroid", "inhaler"}]
    decades = Counter(row["age"][0] + "0" for row in cohort)
    assert read_numbers(opened.shared("counts.csv")) == {decade: count // 5 * 5 for decade, count in decades.items()}
    assert opened.shared("counts.png").read_bytes().startswith(b"\x89PNG")
    released = {file.name for directory in (opened.ada, opened.birch) for file in directory.rglob("*.*")}
    assert released == {"counts.csv", "counts.png", "run.json", "stdout.txt", "stderr.txt"}


def test_notebook_writes_a_private_table_and_publishes_no_saved_output(study: Study) -> None:
    opened = study.run(WORKLOADS / "segments.ipynb", f"{CLAIMS} --private-output segment.csv=birch:64KiB")
    expected = {row["person"]: row["plan"] for row in study.patients_with("claims") if int(row["stays"]) >= 2}
    assert {row["person"]: row["plan"] for row in read_rows(opened.private("segment.csv"))} == expected
    shown = study.cgs("ada", "job", "show", "trial", "segments")
    assert "segment.limit(1).fetchall()" in shown and "a row from the author" not in shown


@pytest.mark.usefixtures("installed")
@pytest.mark.machine_learning
@pytest.mark.pytorch
def test_custom_lock_trains_a_private_pytorch_model_on_image_directories(tmp_path: Path) -> None:
    generator = random.Random(1)
    for name in ("scans", "photos"):
        write_images(tmp_path / name, generator)
    lock = WORKLOADS / "requirements-torch.txt"
    options = "--main train.py --private-output model.pt=birch:64KiB"
    samples = "--input ada/scans=scans --input birch/photos=photos"
    # This command also installs the libraries.
    words = f"{options} {samples}".split()
    tools.run([tools.CGS, "job", "try", WORKLOADS / "cnn", "--environment", lock, *words], tmp_path)
    with start_study(tmp_path, lock, ["ada/scans=scans", "birch/photos=photos"]) as study:
        opened = study.run(WORKLOADS / "cnn", f"{options} --input ada/scans --input birch/photos")
    metrics = json.loads(opened.shared("metrics.json").read_text())
    assert metrics == json.loads((tmp_path / "job-output/outputs/metrics.json").read_text())
    assert metrics["images"] == 160 and metrics["accuracy"] > 0.9
    assert metrics["instructions"].startswith("AVX") == ("avx2" in Path("/proc/cpuinfo").read_text())
    with zipfile.ZipFile(opened.private("model.pt")) as model:
        assert b"0.weight" in model.read("model/data.pkl")
