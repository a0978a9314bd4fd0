"""The options of the routine operations."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--subject",
        choices=["ottla", "apache"],
        default="ottla",
        help="what to compare with Apache Kafka; apache shows whether the limits are fair",
    )
