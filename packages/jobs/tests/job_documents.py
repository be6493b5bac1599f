"""Job documents for tests."""

import hashlib

NAME = "trial.train.job-1"
ADA = hashlib.sha256(b"ada").hexdigest()
BIRCH = hashlib.sha256(b"birch").hexdigest()


def job_analysis(script="pass\n", *, patients="a" * 64, claims="b" * 64, store=None, parameters=None):
    """Returns the `analysis` of a job that reads these versions of ada/patients and birch/claims."""
    members = [{"id": id, "idType": "member"} for id in (ADA, BIRCH)]
    return {
        "language": "job_1",
        "text": script,
        "parameters": parameters or {},
        "job": {
            "kind": "python",
            "inputs": {
                "patients": {"owner": ADA, "data": "patients", "format": "csv", "version": patients},
                "claims": {"owner": BIRCH, "data": "claims", "format": "", "version": claims},
            },
            "limits": {"seconds": 60, "memoryMiB": 256, "processes": 16, "scratchMiB": 8, "outputKiB": 32},
            "runs": 10,
            "results": {"reviewers": [ADA, BIRCH], "needs": 2, "recipients": members},
            "store": store or {"kind": "service"},
        },
    }
