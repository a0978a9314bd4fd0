//! Replacements that make the tools' messages name short commands instead of Kafka-style flags.

pub(super) const MESSAGE_REPLACEMENTS: &[(&str, &str)] = &[
    ("kafka-topics --create --topic ", "ottla topics create "),
    ("kafka-topics --alter --topic ", "ottla topics alter "),
    (
        "in steps with --alter --partitions",
        "in steps with 'ottla topics alter'",
    ),
    (
        "--alter needs something to change",
        "name something to change",
    ),
    (
        "--describe --topic NAME shows",
        "'ottla topics describe TOPIC' shows",
    ),
    (
        "--describe shows the ids",
        "'ottla topics describe' shows the ids",
    ),
    (
        "--partition needs --topic:",
        "--partition needs a topic in place of --include:",
    ),
    (
        "--topic and --include cannot",
        "a topic and --include cannot",
    ),
    (
        "kafka-consumer-groups --reset-offsets",
        "'ottla groups reset'",
    ),
    ("--reset-offsets needs", "a reset needs"),
    (
        "--group and --all-groups cannot",
        "a group and --all-groups cannot",
    ),
    (
        "set them with kafka-configs",
        "set them with 'ottla configs set'",
    ),
    (
        "only what --describe shows",
        "only what 'ottla configs get' shows",
    ),
    (
        "the secret in --add-config",
        "the secret in this command line",
    ),
    (
        "in --add-config and in --password-file",
        "after the mechanism and in --password-file",
    ),
    (
        "use --add-config and --delete-config",
        "use 'ottla configs set' and 'ottla configs unset'",
    ),
    (
        "--producer and --operation cannot",
        "'produce' and single operations cannot",
    ),
    (
        "--consumer and --operation cannot",
        "'consume' and single operations cannot",
    ),
    (
        "With --producer you must specify a --topic",
        "'produce' needs a topic, as in 'topic orders'",
    ),
    (
        "With --consumer you must specify a --topic and a --group and no --cluster or \
         --transactional-id option should be specified.",
        "'consume' needs a topic and a group, and nothing else, as in 'topic orders group readers'",
    ),
];
