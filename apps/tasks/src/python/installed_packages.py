"""Prints NAME==VERSION for each installed package, and the name of every module that belongs to no package."""

import re
import site
import sys
from pathlib import Path

if sys.version_info < (3, int(sys.argv[1])):
    sys.exit(1)
for directory in {Path(path).resolve() for path in site.getsitepackages() if Path(path).is_dir()}:
    owned = {"__pycache__", "README.txt", "_virtualenv.py", "_virtualenv.pth"}
    for record in directory.glob("*.dist-info/RECORD"):
        name, _, version = record.parent.stem.lower().rpartition("-")
        print(f"{re.sub(r'[-_.]+', '-', name)}=={version}")
        owned.update(re.findall(r'^"?([^/,\n]+)', record.read_text(encoding="utf-8"), re.MULTILINE))
    print(*(entry.name for entry in directory.iterdir() if entry.name not in owned))
