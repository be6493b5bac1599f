"""How the Python SDK claims a job's run."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from scripted import sidecar

if TYPE_CHECKING:
    from pathlib import Path

    import tools

LEASES = """
from cgs import CleanRoom, Refused
from cgs.testing import FakeCleanRoom

def refusal(call):
    try:
        call()
    except Refused as error:
        return error.code

with FakeCleanRoom(analyses={"job": {"language": "job_2", "text": "pass"}}) as fake:
    run = fake.ask("job")
    inboxes = [CleanRoom().questions(wait=5, languages=["job_2"], interval=0.1, runner=id * 32) for id in "ab"]
    first, second = map(next, inboxes)
    print(first.claim(), refusal(second.claim))
    first.begin()
    fake.expire_lease(run)
    # The usual pause of ten seconds would outlast the wait.
    second = next(inboxes[1])
    print(second.claim(), refusal(first.renew), refusal(lambda: first.answer(1)))
    fake.cancel(run)
    print(refusal(second.renew))
"""


def test_runner_that_lost_a_claim_soon_takes_over(installed: tools.Installed, tmp_path: Path) -> None:
    assert installed.run(LEASES, "python", tmp_path, {}).splitlines() == [
        "Lease(attempt=1, started=0) QuestionClaimed",
        "Lease(attempt=2, started=1) LeaseLost LeaseLost",
        "QuestionCancelled",
    ]


def test_spark_runner_takes_runs_in_the_order_of_the_service(installed: tools.Installed, tmp_path: Path) -> None:
    texts = dict.fromkeys(["id", "contractId", "analysis", "digest", "by", "state"], "r")
    listed = json.dumps({"value": [{**texts, "time": time, "parameters": {}} for time in "21"]}).encode()
    program = "import cgs\nfor one in 'job_2', 'job_3': print(next(cgs.CleanRoom().questions(languages=[one])).time)"
    with sidecar((200, listed), (200, listed)) as played:
        assert installed.run(program, "python", tmp_path, played.settings) == "1\n2\n"
