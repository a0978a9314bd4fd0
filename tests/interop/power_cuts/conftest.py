"""The options and fixtures of the power cut tests."""

import itertools
import os
import random
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
from cluster import Cluster
from disks import Disk, enter_private_mount_namespace, has_loop_devices
from harness import Suite
from producers import Producer

#: Each test has a new cluster, so that the logs stay small and a failure is quick to repeat.
MAX_CUTS_PER_CLUSTER = 5
FILE_SYSTEMS = ("ext4", "xfs")


@dataclass(frozen=True)
class Case:
    """The parameters of one test."""

    nodes: int
    file_system: str
    cuts: int
    seed: int

    def __str__(self) -> str:
        return f"nodes{self.nodes}-{self.file_system}-seed{self.seed}"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--cuts", type=int, default=30, help="the cuts of one node, and of three")
    parser.addoption("--seed", type=int, default=1, help="chooses the times and the boot orders")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Spreads the cuts evenly over clusters, which alternate between the file systems."""
    cuts = metafunc.config.getoption("cuts")
    first_seed = metafunc.config.getoption("seed")
    clusters = min(cuts, max(len(FILE_SYSTEMS), -(-cuts // MAX_CUTS_PER_CLUSTER)))

    cases = []
    for nodes, index in itertools.product((1, 3), range(clusters)):
        seed = first_seed + index
        file_system = FILE_SYSTEMS[seed % len(FILE_SYSTEMS)]
        cases.append(Case(nodes, file_system, len(range(index, cuts, clusters)), seed))
    metafunc.parametrize("case", cases, ids=str)


@pytest.fixture(scope="session", autouse=True)
def private_mounts() -> None:
    """Hides this run's mounts from the machine, and lets the kernel remove them in the end."""
    if os.geteuid() != 0:
        pytest.skip("power cuts need root")
    if not has_loop_devices():
        pytest.skip("power cuts need loop devices")
    try:
        enter_private_mount_namespace()
    except PermissionError:
        pytest.skip("power cuts need the permission to mount")


@pytest.fixture
def rng(case: Case) -> random.Random:
    return random.Random(f"{case.nodes}-{case.seed}")


@pytest.fixture
def cluster(suite: Suite, case: Case) -> Iterator[Cluster]:
    """Provides a running cluster with its topics, and a disk for each node."""
    if not shutil.which(f"mkfs.{case.file_system}"):
        pytest.skip(f"mkfs.{case.file_system} is not installed")

    with ExitStack() as cleanup:
        disks = []
        for node_id in range(1, case.nodes + 1):
            disk = Disk(Path(suite.work, f"disk-{node_id}"), case.file_system)
            cleanup.callback(disk.unmount)
            disks.append(disk)

        cluster = Cluster(suite, disks)
        cleanup.callback(cluster.kill)
        cluster.start()
        yield cluster


@pytest.fixture
def producers(suite: Suite, cluster: Cluster) -> Iterator[list[Producer]]:
    """Provides running producers: for each client, one that outlives a cut and one that does not."""
    producers = [
        Producer(suite, cluster.bootstrap, client, survives)
        for client, survives in itertools.product(("java", "librdkafka"), (False, True))
    ]
    with ExitStack() as cleanup:
        for producer in producers:
            producer.start()
            cleanup.callback(producer.kill)
            # One at a time, because the first start of the Java program compiles it.
            producer.wait_for_commits(1)
        yield producers
