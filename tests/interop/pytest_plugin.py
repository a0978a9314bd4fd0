"""The option and the fixture that all pytest suites share."""

from collections.abc import Generator, Iterator

import pytest
from harness import Options, Skip, Suite

HAS_FAILED = pytest.StashKey[bool]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--bin", default=Options.bin, help="where the programs are")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Tells the fixtures whether their test has failed."""
    report = yield
    if report.failed:
        item.stash[HAS_FAILED] = True
    return report


@pytest.fixture
def suite(request: pytest.FixtureRequest) -> Iterator[Suite]:
    """Provides a directory and Apache Kafka's jars. The directory stays after a failure."""
    suite = Suite(Options(bin=request.config.getoption("bin")))
    try:
        suite.need_java()
        yield suite
    except Skip as skip:
        pytest.skip(str(skip))
    finally:
        has_failed = request.node.stash.get(HAS_FAILED, False)
        suite.close(keep_files=has_failed)
        if has_failed:
            print(f"\nThe logs and the data are in {suite.work}")
