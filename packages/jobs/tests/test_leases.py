"""Sharing runs between runners, and stopping a script."""

import time

import pytest
from cgs import CleanRoom, Question, Refused, Unavailable
from job_documents import NAME
from test_room import die

from cgs_jobs import lease
from cgs_jobs import room as runner
from cgs_jobs.workspace import lock


def while_executing(monkeypatch, action):
    execute = runner.execute
    monkeypatch.setattr(lease, "RENEWAL_SECONDS", 0.2)
    monkeypatch.setattr(runner, "execute", lambda *arguments, **options: action() or execute(*arguments, **options))


def unreachable(_question):
    raise Unavailable("ServiceUnreachable", "The service is down")


@pytest.mark.parametrize("cause", ["withdrawal", "cancellation", "long outage"])
def test_stopped_run_leaves_no_input_and_no_result(setup, monkeypatch, caplog, cause):
    setup.approve("import time\ntime.sleep(60)")
    run = setup.fake.ask(NAME)

    def stop():
        if cause == "withdrawal":
            setup.contract.withdrawn.append("birch")
        elif cause == "cancellation":
            setup.fake.cancel(run)
        else:
            monkeypatch.setattr(Question, "renew", unreachable)
            monkeypatch.setattr(lease, "MAX_OUTAGE_SECONDS", 0.5)

    while_executing(monkeypatch, stop)
    started = time.monotonic()
    setup.serve()
    assert time.monotonic() - started < 50 and "was stopped" in caplog.text
    assert (setup.fake.answers, list((setup.directory / "run").iterdir())) == ({}, [])


def faulty(_question):
    raise Refused("ServiceAnswerInvalid", "The response is damaged", 502)


@pytest.mark.parametrize("renew", [unreachable, faulty])
def test_short_outage_does_not_stop_the_script(setup, monkeypatch, renew):
    setup.approve("import time\ntime.sleep(0.6)")
    run = setup.fake.ask(NAME)
    while_executing(monkeypatch, lambda: monkeypatch.setattr(Question, "renew", renew))
    setup.serve()
    assert setup.manifest(run)["outcome"] == "succeeded"


def test_second_runner_takes_over_only_after_the_lease_expires(setup, monkeypatch, tmp_path):
    setup.approve()
    run = setup.fake.ask(NAME)
    with monkeypatch.context() as patch, pytest.raises(SystemExit):
        patch.setattr(runner, "execute", die)
        setup.serve()
    setup.serve(directory=tmp_path / "second")
    assert setup.fake.answers == {}
    setup.fake.expire_lease(run)
    setup.serve(directory=tmp_path / "second")
    assert (setup.manifest(run)["outcome"], len(setup.contract.charges)) == ("succeeded", 1)


def test_run_waits_at_a_release_limit(setup, monkeypatch):
    def refuse(*_arguments, **_options):
        raise Refused("LimitReached", "The contract allows one release")

    monkeypatch.setattr(CleanRoom, "open", refuse)
    setup.approve()
    run = setup.fake.ask(NAME)
    setup.serve()
    assert (setup.fake.obstacles, setup.fake.failures) == ({run: "LimitReached"}, {})


@pytest.mark.parametrize("code", ["DataExchanged", "DataDamaged"])
def test_run_on_later_versions_waits_uncounted_for_the_refreshed_file(setup, monkeypatch, code):
    def refuse(*_arguments, **_options):
        raise Refused(code, "patients.age is not the file that was granted", 400)

    setup.approve()["job"]["inputs"]["patients"]["laterVersions"] = True
    run = setup.fake.ask(NAME)
    with monkeypatch.context() as patch:
        patch.setattr(CleanRoom, "open", refuse)
        setup.serve()
    assert (setup.fake.obstacles, setup.fake.failures, setup.contract.charges) == ({run: "DataMissing"}, {}, [])
    assert "a few minutes" in setup.events("message")[0]
    setup.serve()
    assert setup.manifest(run)["outcome"] == "succeeded"


def test_d186_run_waits_uncounted_for_a_file_that_is_being_delivered(setup, monkeypatch):
    def refuse(*_arguments, **_options):
        raise Refused("DataArriving", "The file patients.age has not arrived yet.", 400)

    setup.approve()
    run = setup.fake.ask(NAME)
    monkeypatch.setattr(CleanRoom, "open", refuse)
    setup.serve()
    assert (setup.fake.obstacles, setup.fake.failures, setup.contract.charges) == ({run: "DataArriving"}, {}, [])


def test_d193_run_on_later_versions_waits_for_a_file_that_its_url_lacks(setup, monkeypatch):
    def refuse(*_arguments, **_options):
        raise Refused("DataNotFound", "there is no file named patients.study.2-ab.age", 404)

    setup.approve()["job"]["inputs"]["patients"]["laterVersions"] = True
    run = setup.fake.ask(NAME)
    monkeypatch.setattr(CleanRoom, "open", refuse)
    setup.serve()
    assert (setup.fake.obstacles, setup.fake.failures, setup.contract.charges) == ({run: "DataMissing"}, {}, [])


@pytest.mark.parametrize(("code", "failure"), [("DataExchanged", "DataMissing"), ("DataDamaged", "KeyDoesNotOpen")])
def test_wait_for_a_refreshed_file_ends_before_it_costs_more_key_releases(setup, monkeypatch, code, failure):
    attempts = []

    def refuse(*_arguments, **_options):
        attempts.append(time.monotonic())
        raise Refused(code, "patients.age is not the file that was granted", 400)

    setup.approve()["job"]["inputs"]["patients"]["laterVersions"] = True
    run = setup.fake.ask(NAME)
    monkeypatch.setattr(CleanRoom, "open", refuse)
    # The service counts a repeated release after ten minutes.
    assert runner.FILE_WAIT_SECONDS < 600
    monkeypatch.setattr(runner, "FILE_WAIT_SECONDS", 0.2)
    monkeypatch.setattr("cgs.questions.FIRST_PAUSE", 0.2)
    setup.serve(wait=1)
    assert (len(attempts), setup.fake.failures, setup.contract.charges) == (2, {run: failure}, [])


def test_server_error_does_not_cost_a_finished_output(setup, monkeypatch):
    answer = Question.answer

    def fail_once(question, _content):
        monkeypatch.setattr(Question, "answer", answer)
        faulty(question)

    monkeypatch.setattr(Question, "answer", fail_once)
    monkeypatch.setattr(runner, "FIRST_PAUSE", 0)
    setup.approve()
    run = setup.fake.ask(NAME)
    setup.serve()
    assert (setup.manifest(run)["outcome"], setup.events("run")) == ("succeeded", [run])


def test_runs_that_lack_space_release_each_key_only_once(setup, monkeypatch):
    monkeypatch.setattr(runner, "has_space", lambda _, size: size <= 32 << 10)
    setup.approve()
    runs = [setup.fake.ask(NAME, id=f"run-{number}") for number in range(3)]
    setup.serve()
    assert setup.fake.obstacles == dict.fromkeys(runs, "SpaceMissing")
    assert setup.fake.releases == ["ada/patients", "birch/claims"]


def test_two_runners_cannot_share_a_directory(tmp_path):
    with lock(tmp_path), pytest.raises(BlockingIOError):
        lock(tmp_path)
    lock(tmp_path).close()
