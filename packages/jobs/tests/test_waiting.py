"""The runner during a restart, handover or recovery of the service."""

import logging

import pytest
from cgs import CleanRoom, Consent, Question, Refused, questions, waiting
from job_documents import NAME
from test_leases import while_executing

from cgs_jobs import lease
from cgs_jobs import room as runner

CODES = ["ServiceNotProven", "ServiceRolledBack", "FrontendNotOpen", "ServiceRecovering", "ServiceHandedOver"]


def refuse_first(monkeypatch, owner, name, codes):
    original, left = getattr(owner, name), list(codes)

    def call(*arguments, **options):
        if left:
            raise Refused(left.pop(0), "The service has changed", 502)
        return original(*arguments, **options)

    monkeypatch.setattr(owner, name, call)


@pytest.mark.parametrize(("owner", "name"), [(CleanRoom, "event"), (questions, "open_questions"), (Question, "answer")])
def test_runner_waits_and_logs_each_reason_once(setup, monkeypatch, caplog, owner, name):
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(waiting, "FIRST_PAUSE", 0)
    monkeypatch.setattr(runner, "FIRST_PAUSE", 0)
    monkeypatch.setattr(runner, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(questions, "POLL_INTERVAL", 0.01)
    refuse_first(monkeypatch, owner, name, sorted(CODES * 2))
    setup.approve()
    run = setup.fake.ask(NAME)
    setup.serve(wait=1)
    assert (setup.manifest(run)["outcome"], setup.events("run")) == ("succeeded", [run])
    assert [caplog.text.count(f"{code}:") for code in CODES] == [1] * len(CODES)
    assert caplog.text.count("continuing after") == 1


def test_run_stays_open_until_its_approvers_confirm_a_recovery(setup, monkeypatch):
    monkeypatch.setattr(CleanRoom, "consent", lambda *_, **__: Consent(False, "Ada is away", "RecoveryNotConfirmed"))
    setup.approve()
    setup.fake.ask(NAME)
    setup.serve()
    assert (setup.fake.answers, setup.fake.failures) == ({}, {})


@pytest.mark.parametrize("codes", [["ServiceRolledBack"] * 100, ["ServiceNotProven", "LeaseLost"]])
def test_script_stops_if_the_changed_service_does_not_renew_its_lease(setup, monkeypatch, caplog, codes):
    refuse_first(monkeypatch, Question, "renew", codes)
    while_executing(monkeypatch, lambda: monkeypatch.setattr(lease, "MAX_OUTAGE_SECONDS", 1))
    setup.approve("import time\ntime.sleep(60)")
    setup.fake.ask(NAME)
    setup.serve()
    assert "was stopped" in caplog.text
    assert (setup.fake.answers, setup.fake.failures) == ({}, {})
