"""Which interop tests the gate and the release check run. The soak runs all of them."""

import re

#: The tests of `--short`. The gate has about five CPU minutes for them, so it starts few JVMs
#: and compiles no Go.
SHORT = frozenset(re.findall(r"\S+", """
    transactions-java group-consumer-confluent group-kafka-python killed-aiokafka group-kafkajs
    pair-kcat-to-ottla flights-none-ottla-to-ottla flights-zstd-ottla-to-apache flights-lz4-apache-to-ottla
    differential swap-from-ottla-4.2 aged-short aged-read-kafkajs aged-read-librdkafka aged-share-librdkafka
    kill-9-lz4 full-metadata-disk exactly-once-on-ottla streams-few-kills
    sql-python-on-ottla sql-answers-few
    security-client-confluent security-kerberos-kcat msk-signatures-as-aws
    named-directories-all-listed named-directory-of-run
    manual-every-section-has-a-test manual-roll manual-replace-disk manual-majority-gone
    three-machines-page-is-short
    client-guide-java-secure client-guide-python client-guide-python-secure client-guide-javascript-secure
    registry-clients-example registry-faults-once
    distance-first-group-on-apache
    completion-zsh completion-fish completion-local-broker
    connect-api-secured connect-cluster-few-kills connect-guide-own-connector connect-registry-with-python
    connect-jdbc-postgres-every-type connect-redis-types connect-postgres-first-run connect-mariadb-capture-first-run
    connect-http-batches connect-salesforce-changes
"""))

#: The tests that `--once` leaves out. A new test runs unless a pattern matches its whole name.
#: Never list the only test of a kind of fault.
NOT_IN_ONCE = (
    # Each client writes to ottla's tools and reads from them.
    r"pair-(?!ottla-).*(?<!-to-ottla)",
    # A case that runs with fewer records, seeds or kills under another name.
    r"registry-(avro-as-java|values-as-libraries)-many",
    r"registry-(many-.*|on-apache-all-clients)",
    r"sql-answers-(tpch|seed-\d+)",
    r"connect-random-tables-(?!short).*",
    r"connect-cluster-kills|streams-kills-on-ottla|kill-9-none",
    # A case that runs on another database server, or on another version of the same one.
    r"connect-jdbc-(mariadb|mysql)-(?!every-type|rows-that-do-not-fit|outages).*",
    r"connect-copy-(mariadb|mysql)-(?!every-type|long-keys).*",
    r"connect-targets-mariadb-.*",
    r"connect-mysql-capture-(?!first-run|every-type|failover|ledger-definitions).*",
    r"connect-snapshots-(mysql-.*|mariadb-at-least-once)",
    r"connect-postgres-ledger-.*-(oldest|newest)",
    # A case that runs with ottla in the place of Apache Kafka, or with the two in the other order.
    r"(streams-kills|streams-shared-group|registry-faults|connect-cluster|sql-python)-on-apache",
    r"tiered-day-.*-with-apache|cuts-apache-.*|directory-damaged-of-apache",
    r"(security-cluster|kraft-upgrade)-led-by-apache",
    r"swap-(ottla-first|from-apache-.*)",
    # A case that runs with another release of Apache Kafka, another protocol or another store.
    r"swap-with-(?!4\.4\.0-formatted-by-apache).*",
    r"migration-(?!classic-protocol-with-4\.3\.0).*",
    r"streams-exactly-once|connect-cluster-mixed-eager|exactly-once-on-apache-transaction-version-1",
    r"tiered-(swap|mixed)-(s3|encrypted)",
    # The simulator and the cluster tests have these operations too, without Apache Kafka.
    r"routine-.*",
    # These test the benchmarks' scripts.
    r"named-directory-of-(?!run).*",
    # These need programs that the suite does not install, and a skip would leave a release partial.
    r"client-guide-(fluentd|ansible)",
    # These need another build: that of the Rust tests, or that of an old commit.
    r"wire-golden-.*",
    r"roll-from-b98e06e.*",
)


def is_in_once(name: str) -> bool:
    """Returns whether `--once` runs a test. It runs all that `--short` does."""
    return name in SHORT or not any(re.fullmatch(pattern, name) for pattern in NOT_IN_ONCE)


def unmatched(names: set[str]) -> list[str]:
    """Returns the names and patterns in this file that match none of these tests."""
    patterns = [*map(re.escape, sorted(SHORT)), *NOT_IN_ONCE]
    return [pattern for pattern in patterns if not any(re.fullmatch(pattern, name) for name in names)]
