"""A study in the SDK's fake clean room, whose jobs run in the real sandbox."""

import base64
import hashlib
import io
import json
import tarfile

from cgs import CleanRoom
from cgs.results import HEADER, SALT, TAG, cipher, hkdf
from job_documents import ADA, NAME, job_analysis

from cgs_jobs import room as runner
from cgs_jobs.workspace import Workspace

ROWS = b"person,age\n1,71\n"
COPY = "import cgs_job as job\n(job.outputs / 'copy').write_bytes(job.inputs['patients'].read_bytes())\n"
HOST = {"kind": "host"}
OWNER = {"kind": "owner", "input": "patients", "location": "https://store.example/outputs/"}


class Setup:
    """A fake clean room with two data sets, and the means to run its jobs."""

    def __init__(self, fake, sandbox, directory):
        self.fake = fake
        # A dishonest service is simulated by changing the fake's state.
        self.contract = fake._contract
        self.directory = directory / "jobs-room"
        self.outputs = directory / "outputs"
        self.outputs.mkdir()
        self._sandbox = sandbox

    def approve(self, script=COPY, **options):
        versions = {
            "patients": self.fake.data_version("ada/patients"),
            "claims": self.fake.data_version("birch/claims"),
        }
        self.contract.analyses[NAME] = job_analysis(script, **versions, **options)
        return self.contract.analyses[NAME]

    def replace_patients(self, rows):
        self.contract.data[f"{ADA}_patients"] = ("patients.age", rows)

    def serve(self, *, has_output_dir=True, libraries=None, directory=None, memory_limit=None, others=None, wait=0):
        """Starts a new runner, which handles each open run once."""
        outputs = self.outputs if has_output_dir else None
        workspace = Workspace(directory or self.directory, memory_limit)
        runner.JobRoom(CleanRoom(), self._sandbox, workspace, outputs, libraries, others=others).serve(wait=wait)

    def events(self, field):
        return [event[field] for event in self.fake.events if field in event]

    def archive(self, run):
        """Returns the files in a run's archive."""
        about = self.fake.answers[run]["archive"]
        if "content" in about:
            content = base64.b64decode(about["content"])
        else:
            content = decrypt(base64.b64decode(about["key"]), (self.outputs / about["file"]).read_bytes())
            assert (about["size"], about["sha256"]) == (len(content), hashlib.sha256(content).hexdigest())
        assert len(content) == self.contract.analyses[NAME]["job"]["limits"]["outputKiB"] << 10
        with tarfile.open(fileobj=io.BytesIO(content)) as archive:
            return {entry.name: archive.extractfile(entry).read() for entry in archive}

    def manifest(self, run):
        return json.loads(self.fake.answers[run]["manifest"])


def decrypt(key, file):
    """Decrypts a file of one segment. GCM is a stream cipher, so encrypting the ciphertext gives the plaintext."""
    seal = cipher(hkdf(key, file[1 : 1 + SALT]))
    nonce = file[1 + SALT : HEADER] + bytes([0, 0, 0, 0, 1])
    plain = seal(nonce, file[HEADER:-TAG])[:-TAG]
    assert seal(nonce, plain) == file[HEADER:]
    return plain
