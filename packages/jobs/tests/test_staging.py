"""Unpacking another party's archive."""

import io
import tarfile

import pytest

from cgs_jobs import staging
from cgs_jobs.staging import InvalidArchiveError, stage_directory


def archive_of(*names, **attributes):
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        for name in names:
            entry = tarfile.TarInfo(name)
            entry.type = tarfile.DIRTYPE if name.endswith("/") else tarfile.REGTYPE
            for attribute, value in attributes.items():
                setattr(entry, attribute, value)
            entry.size = int(entry.isreg())
            archive.addfile(entry, io.BytesIO(b"x"))
    return data.getvalue()


@pytest.mark.parametrize(
    ("names", "paths"),
    [
        (["m/", "m/empty/", "m/a/b"], ["a", "a/b", "empty"]),
        (["./", "./a/b"], ["a", "a/b"]),
        (["a/b", "c"], ["a", "a/b", "c"]),
        (["a"], ["a"]),
        (["year=1/a"], ["year=1", "year=1/a"]),
        (["m/" + "é" * 100], ["é" * 100]),
    ],
)
def test_directory_replaces_the_only_top_directory(tmp_path, names, paths):
    directory = stage_directory(io.BytesIO(archive_of(*names, mode=0o4777)), tmp_path / "model")
    assert sorted(str(path.relative_to(directory)) for path in directory.rglob("*")) == paths
    assert {path.stat().st_mode & 0o7777 for path in directory.rglob("*") if path.is_file()} == {0o444}
    assert list(tmp_path.iterdir()) == [directory]


TWO_FILES = archive_of("m/secret", "m/b")
INVALID = {
    "parent": archive_of("m/../../secret"),
    "absolute": archive_of("/secret"),
    "symbolic link": archive_of("m/secret", type=tarfile.SYMTYPE),
    "hard link": archive_of("m/secret", type=tarfile.LNKTYPE),
    "sparse": archive_of("m/secret", pax_headers={"GNU.sparse.map": "0,1", "GNU.sparse.size": "99999"}),
    "invalid number": archive_of("m/a", pax_headers={"GNU.sparse.map": "secret"}),
    "huge header": archive_of("m/secret", pax_headers={"comment": "x" * 10_000}),
    "long name": archive_of("m/secret" + "x" * 255),
    "repeated": archive_of("m/secret", "m/secret"),
    "file as directory": archive_of("m/secret", "m/secret/b"),
    "too many": archive_of("secret/" * 11),
    "truncated": TWO_FILES[:1024],
    "damaged": TWO_FILES[:1024] + b"X" + TWO_FILES[1025:],
    "concatenated": TWO_FILES + archive_of("m/c"),
}


@pytest.mark.parametrize("case", INVALID)
def test_invalid_archive_leaves_nothing_and_discloses_no_name(tmp_path, monkeypatch, case):
    monkeypatch.setattr(staging, "MAX_ENTRIES", 10)
    with pytest.raises(InvalidArchiveError) as error:
        stage_directory(io.BytesIO(INVALID[case]), tmp_path / "model")
    assert "secret" not in str(error.value)
    assert not list(tmp_path.iterdir())
