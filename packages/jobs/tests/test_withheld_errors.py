"""What an honest script's failure reveals if the job does not show errors. Every input value here is `Bern`."""

import pytest

from cgs_jobs.execution import WITHHELD
from cgs_jobs.model import Outcome
from cgs_jobs.outputs import Outputs

HELPER = "class NoRowsError(KeyError):\n    pass\ndef fit(value):\n    raise NoRowsError(value)\n"

NOISY = """
import ctypes, logging, multiprocessing, os, subprocess, sys, threading, warnings
value = "Bern"
threading.Thread(target=lambda: float(value)).start()
warnings.warn(value)
logging.error(value)
ctypes.CDLL(None).perror(value.encode())
subprocess.run([sys.executable, "-S", "-c", f"float({value!r})"])
child = multiprocessing.get_context("fork").Process(target=float, args=[value])
child.start()
child.join()
type("Unraisable", (), {"__del__": lambda _: float(value)})()
open(f"outputs/.{value}", "w")
open(f"outputs/{value}", "w").truncate(1 << 20)
print("printed")
"""


@pytest.fixture
def run(run_script):
    def run(text, **options):
        files = {"lib/helper.py": HELPER, "broken.py": "\nx = (]\n"}
        run = run_script(text, fields={"shows_errors": False, "files": files}, **options)
        assert "Bern" not in run.stdout + run.stderr + run.notes
        return run

    return run


@pytest.mark.parametrize(
    ("statement", "summary"),
    [
        ("float(value)", "train.py, line 2: ValueError"),
        ("json.loads(value)", "train.py, line 2: JSONDecodeError"),
        ("import lib.helper; lib.helper.fit(value)", "lib/helper.py, line 4: NoRowsError"),
        ("error = OSError(); error.add_note(value); raise error from KeyError(value)", "train.py, line 2: OSError"),
        ("raise ExceptionGroup(value, [KeyError(value)])", "train.py, line 2: ExceptionGroup"),
        ("exit(value)", "train.py, line 2: SystemExit"),
        ("globals()[value] = type(value, (KeyError,), {}); raise globals()[value]", "train.py, line 2: KeyError"),
        ("raise type(value, (KeyError,), {'__module__': 'json'})", "train.py, line 2: KeyError"),
        ("exec(compile('1 / 0', value, 'exec'))", "train.py, line 2: ZeroDivisionError"),
        ("eval(value + ' 1')", "train.py, line 2: SyntaxError"),
        ("multiprocessing.Pool(1).map(float, [value])", "train.py, line 2: ValueError"),
        ("cgs_job.table(value)", "train.py, line 2: cgs_job.table: this job has no such input. Its inputs are: "),
        (
            "import broken",
            "broken.py, line 2: SyntaxError: closing parenthesis ']' does not match opening parenthesis '('",
        ),
    ],
)
def test_failure_gives_only_its_class_and_place(run, statement, summary):
    done = run(f"import cgs_job, json, multiprocessing; value = 'Bern'\n{statement}")
    assert (done.record.outcome, done.record.exit_status) == (Outcome.FAILED, 1)
    assert done.stderr.splitlines() == [summary, WITHHELD]


def test_only_standard_output_stays(run):
    done = run(NOISY)
    assert (done.stdout, done.stderr) == ("printed\n", "train.py, line 3: ValueError in a thread\n")
    assert "hidden files" in done.notes and "Files left out: 1." in done.notes


def test_runner_error_omits_its_message(run, monkeypatch):
    monkeypatch.setattr(Outputs, "describe", lambda _, name, __: float(name))
    done = run("open('outputs/Bern', 'w')")
    assert (done.record.outcome, done.notes) == ("runner_error", "The runner could not run the script: ValueError")


@pytest.mark.parametrize(
    ("statement", "summary"),
    [
        ("SELECT town::INT FROM 'inputs/claims.csv'", "train.sql, statement 2 at line 3: ConversionException\n"),
        ("FROM query(getvariable('town'))", "train.sql, statement 2 at line 3: ParserException\n"),
        ("SELECT $since", "train.sql, statement 2 at line 3: $since is not a parameter"),
        ("SELECT FROM WHERE", "train.sql: Parser Error"),
    ],
)
def test_sql_failure_gives_its_class_and_statement(run, tmp_path, statement, summary):
    (tmp_path / "rows").write_text("town,code\nBern,007\n")
    text = f"SET VARIABLE town = (SELECT town || ' (' FROM 'inputs/claims.csv');\n\n{statement}"
    done = run(text, kind="sql", inputs={"claims.csv": tmp_path / "rows"})
    assert summary in done.stderr
