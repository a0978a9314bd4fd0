"""Imports the suite for `run`, in the Python that has ducktape.

driver.py list                 prints all variants as JSON
driver.py run VARIANT ORDER    runs one in the working directory, and writes verdict.json
"""

from __future__ import annotations

import json
import logging
import os
import re
import subprocess
import sys
import tempfile
import traceback
from dataclasses import asdict
from pathlib import Path
from typing import Any

import adapt
import hosts
import kafkatest
import load
from account import Account
from ducktape.cluster.cluster import ClusterNode
from ducktape.cluster.finite_subcluster import FiniteSubcluster
from ducktape.tests.loader import TestLoader
from ducktape.tests.session import SessionContext
from kafkatest.version import LATEST_3_9
from plan import Order, Variant


class ExitOnError(logging.Handler):
    """Ducktape only logs a file that it cannot import, and its tests would be missing unnoticed."""

    def emit(self, record: logging.LogRecord) -> None:
        sys.exit(record.getMessage())


def contexts(path: str) -> list[Any]:
    """Returns ducktape's context of each variant in a file or a folder."""
    logger = logging.getLogger("loader")
    logger.addHandler(ExitOnError(logging.ERROR))
    session = SessionContext(session_id="system", results_dir="results", globals={})
    return list(TestLoader(session, logger).load([path]))


def variant_of(context: Any) -> Variant:
    """Describes a context to `run`."""
    module = context.module.rpartition("kafkatest.")[2].removeprefix("tests.")
    arguments = [f"{key}={value}".replace(" ", "") for key, value in (context.injected_args or {}).items()]
    releases = set(re.findall(r"version=(\d+\.\d+\.\d+)", " ".join(arguments)))
    # Brokers with ZooKeeper take it from the last release that has it.
    if releases and not any("KRAFT" in argument for argument in arguments):
        releases.add(str(LATEST_3_9))
    test = f"{module}.{context.cls_name}.{context.function_name}"
    return Variant(test, arguments, sorted(releases), context.file, context.ignore)


def run(variant: Variant, order: Order) -> None:
    """Runs a variant, and raises what it fails with.

    It needs no teardown, whose errors ducktape ignores anyway: the hosts end with this process.
    """
    tempfile.tempdir = os.getcwd()
    adapt.services()
    context = next(context for context in contexts(variant.file) if variant_of(context) == variant)
    load.scale_waits(order.patience)
    releases = [Path(order.cache, f"kafka-{version}") for version in variant.releases]
    started = hosts.start(context.expected_num_nodes, Path(order.program), releases)
    context.cluster = FiniteSubcluster([ClusterNode(Account(host, order.compat)) for host in started])
    # The default has a folder with all arguments in its name, which can be too long.
    type(context).results_dir = staticmethod(lambda *_: os.getcwd())
    context.test_index = 1
    test = context.cls(context)
    if type(test).__name__ == "ReplicaVerificationToolTest":
        adapt.delay_followers()
    if not order.full_load:
        load.lighten(test)
    test.setup()
    context.function(test)
    check_no_panic(started)


def check_no_panic(started: list[hosts.Host]) -> None:
    """Fails if a program has panicked. A test that kills its processes would not notice."""
    search = ["grep", "-r", "--include=*std[oe]*", "panicked at", *(host.name for host in started)]
    if found := subprocess.run(search, capture_output=True, text=True, check=False).stdout:
        raise AssertionError(found)


def main() -> None:
    """Does what the command line asks for."""
    if sys.argv[1] == "list":
        print(json.dumps([asdict(variant_of(context)) for context in contexts(kafkatest.__path__[0])]))
        return
    failure = None
    try:
        run(Variant(**json.loads(sys.argv[2])), Order(**json.loads(sys.argv[3])))
    except Exception as error:  # noqa: BLE001
        traceback.print_exc()
        failure = " ".join(f"{type(error).__name__}: {error}".split())[:1000]
    Path("verdict.json").write_text(json.dumps({"failure": failure}))
    # An ordinary exit would wait for the threads of the services.
    os._exit(0)


if __name__ == "__main__":
    main()
