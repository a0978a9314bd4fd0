"""A script that takes `--work DIR` leaves that directory as it found it."""

import re
import subprocess
from pathlib import Path

from harness import ROOT

#: For each such script: the arguments of a short run, and what it prints when it has cleaned up.
SCRIPTS = {
    "tests/interop/run": ("--only ^flights-none-ottla-to-ottla$", "1 passed, 0 failed"),
    "benches/many-partitions": (
        "--only ottla --parts creation --partitions 10 --rounds 1",
        "medians of 1",
    ),
    "benches/controller-failover": ("--partitions 1000 --rounds 1", "medians of 1"),
    "benches/bucket-cost": ("--cases idle --speed 100", r"\$\d"),
    "benches/copy": ("--megabytes 2", "2 KiB . kcat into kcat"),
    "benches/flush": ("--only ottla --seconds 0.5 --warm-up 0.5", "records/s|is in memory"),
    "benches/idle-partitions": (
        "--only ottla --partitions 10 --warm-seconds 1 --write-seconds 1 --idle-seconds 1",
        "sums of three nodes",
    ),
    "benches/production": (
        "--only ottla --applications 1 --seconds 1 --rounds 1 --warm-up 1",
        "Every record arrived",
    ),
    "benches/replication": ("--short --only ottla --rounds 1 --gigabytes 0.05", "a request"),
    "benches/sql": ("--parts filter --records 200", "peak MB"),
    "benches/streams": ("--only ottla --parts count --records 200", "CPU"),
}


def contents(folder):
    return {path: path.is_file() and path.read_text() for path in folder.rglob("*")}


def stays(suite, script):
    # The script must find these installed, or it would install them beside this run.
    suite.python()
    suite.need_java()
    if script in ("benches/flush", "benches/replication"):
        suite.example("load")
    if script == "benches/production":
        suite.need("openssl")
        suite.go_program("applications")
    named = Path(suite.folder(f"named-{Path(script).name}"))
    # The scripts use some of these names for directories of their own.
    for name in ("notes", "codecs/notes", "new-ottla/data/notes", "ottla-1/notes"):
        (named / name).parent.mkdir(parents=True, exist_ok=True)
        (named / name).write_text("the user's")
    before = contents(named)
    arguments, last_words = SCRIPTS[script]
    words = [Path(ROOT, script), "--bin", suite.bin, "--work", named, *arguments.split()]
    done = subprocess.run(words, capture_output=True, text=True, timeout=300, check=False)
    said = done.stdout + done.stderr
    assert re.search(last_words, said), said[-1500:]
    assert contents(named) == before, f"{sorted(before)} became {sorted(contents(named))}"


def all_are_listed():
    files = [*Path(ROOT, "benches").iterdir(), *Path(ROOT, "tests/interop").iterdir()]
    option = re.compile(rb'add_argument\(\s*"--work"')
    found = {
        str(file.relative_to(ROOT))
        for file in files
        if file.is_file() and option.search(file.read_bytes())
    }
    assert found == set(SCRIPTS), f"the scripts with --work are {sorted(found)}"


def named_directories(suite):
    suite.test("named-directories-all-listed", all_are_listed)
    for script in SCRIPTS:
        name = f"named-directory-of-{Path(script).name}"
        suite.test(name, lambda script=script: stays(suite, script))
