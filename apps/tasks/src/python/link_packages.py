"""Hard-links packages into this environment, and prints their names. The arguments are an environment and names."""

import importlib.util
import os
import re
import sys
import sysconfig
from importlib.metadata import distributions
from pathlib import Path

own = Path(sysconfig.get_path("purelib"))
# The path contains Python's version, so an environment of another version provides nothing.
source = Path(sys.argv[1], own.relative_to(sys.prefix))
for package in distributions(path=[str(source)]):
    name = re.sub(r"[-_.]+", "-", package.metadata["Name"]).lower()
    files = [Path(file) for file in package.files or () if file.parts[0] != ".." and file.suffix != ".pyc"]
    if name not in sys.argv[2:] or not files or not all((source / file).is_file() for file in files):
        continue
    compiled = [Path(importlib.util.cache_from_source(file)) for file in files if file.suffix == ".py"]
    # pip installs the package again unless its metadata is there, so a failure does no harm if that comes last.
    for file in sorted([*files, *compiled], key=lambda file: file.parts[0].endswith(".dist-info")):
        if (source / file).is_file() and not (own / file).exists():
            (own / file).parent.mkdir(parents=True, exist_ok=True)
            os.link(source / file, own / file)
    print(name, flush=True)
