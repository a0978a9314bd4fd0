"""Runs a folder of pytest tests with the pinned clients and the plugin `pytest_plugin`."""

import os
import sys
from pathlib import Path

from guides.testing_guide import install_pytest
from harness import HERE, Options, Suite


def exec_pytest(folder: Path) -> None:
    """Replaces this process with pytest, which gets its arguments."""
    suite = Suite(Options())
    try:
        python = suite.python()
        pytest_folder = install_pytest(suite)
    finally:
        suite.close()

    os.environ["PYTHONPATH"] = os.pathsep.join([HERE, pytest_folder])
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    # The release check looks for the lines of -rs, and allows no new file in the checkout.
    options = ["-v", "-rsf", "--tb=short", "--capture=no", "-p", "no:cacheprovider"]
    options += ["-p", "pytest_plugin", f"--rootdir={folder}"]
    os.execv(python, [python, "-m", "pytest", str(folder), *options, *sys.argv[1:]])
