"""What the interop tests and the benchmarks share.

| Module      | Holds                                                              |
|-------------|--------------------------------------------------------------------|
| `processes` | Runs programs, finds ports, and waits                              |
| `records`   | Compares what was consumed with what was produced                  |
| `suite`     | One run: its directory, what it installs, its processes and result |
| `brokers`   | Starts and stops a broker, ours or Apache's                        |
| `clients`   | Produces and consumes with each client                             |
| `connect`   | Starts a worker of Kafka Connect, and calls its REST API           |
| `kdc`       | Runs MIT's KDC for a realm of the test's own                       |
| `registry`  | Starts a Schema Registry, and calls its REST API                   |
"""

from .brokers import DIFFERENTIAL_SETTINGS, Apache, Broker, Ottla
from .clients import (
    CODECS,
    AioKafka,
    ApacheTools,
    Confluent,
    JavaClient,
    KafkaJs,
    KafkaPython,
    Kcat,
    OttlaTools,
    Sarama,
)
from .connect import ApacheWorker, Worker
from .processes import (
    HERE,
    KAFKA,
    KAFKA_VERSION,
    KAFKA_VERSIONS,
    ROOT,
    connects,
    free_port,
    sh,
    wait_for,
)
from .records import by_key
from .registry import Registry
from .suite import ROWS, Options, Skip, Suite, made_once

__all__ = [
    "CODECS",
    "DIFFERENTIAL_SETTINGS",
    "HERE",
    "KAFKA",
    "KAFKA_VERSION",
    "KAFKA_VERSIONS",
    "ROOT",
    "ROWS",
    "AioKafka",
    "Apache",
    "ApacheTools",
    "ApacheWorker",
    "Broker",
    "Confluent",
    "JavaClient",
    "KafkaJs",
    "KafkaPython",
    "Kcat",
    "Options",
    "Ottla",
    "OttlaTools",
    "Registry",
    "Sarama",
    "Skip",
    "Suite",
    "Worker",
    "by_key",
    "connects",
    "free_port",
    "made_once",
    "sh",
    "wait_for",
]
