//! Tests of parsing and validating a node's properties.

use super::*;

fn parse(pairs: &[(&str, &str)]) -> Result<BrokerConfig, String> {
    let properties = pairs
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    BrokerConfig::from_properties(&properties).map_err(|error| error.to_string())
}

fn error(pairs: &[(&str, &str)]) -> String {
    parse(pairs).expect_err("invalid")
}

#[test]
fn a_node_needs_no_properties() {
    let config = parse(&[]).expect("valid");
    assert_eq!(
        (config.node_id, config.is_broker(), config.is_controller()),
        (1, true, true)
    );
    assert_eq!(config.log_dirs, [PathBuf::from("/tmp/kafka-logs")]);
    assert_eq!(config.metadata_log_dir, config.log_dirs[0]);
    assert_eq!(
        (
            config.num_partitions,
            config.offsets_topic_replication_factor,
            config.offsets_topic_num_partitions
        ),
        (1, 1, 50)
    );

    let [listener] = &config.listeners[..] else {
        panic!("{:?}", config.listeners)
    };
    assert_eq!(
        (
            listener.listener.as_str(),
            listener.host.as_deref(),
            listener.port
        ),
        ("PLAINTEXT", None, 9092)
    );
    assert_eq!(config.warnings(), &[] as &[String]);
}

#[test]
fn values_are_parsed_and_checked() {
    assert_eq!(
        error(&[("num.partitions", "0")]),
        "Invalid value 0 for configuration num.partitions: Value must be at least 1"
    );
    assert_eq!(
        error(&[("node.id", "x")]),
        "Invalid value x for configuration node.id: Not a number of type INT"
    );
    assert_eq!(
        error(&[("auto.create.topics.enable", "maybe")]),
        "Invalid value maybe for configuration auto.create.topics.enable: Expected value to be \
             either true or false"
    );
    assert_eq!(
        error(&[("node.id", "1"), ("broker.id", "2")]),
        "You must set `node.id` to the same value as `broker.id`."
    );
}

#[test]
fn conflicting_settings_are_rejected() {
    for (pairs, text) in [
        (
            &[("log.roll.ms", "0")][..],
            "log.roll.ms must be greater than or equal to 1",
        ),
        (
            &[("log.retention.ms", "0")],
            "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
        ),
        (
            &[("log.cleaner.dedupe.buffer.size", "1000")],
            "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
        ),
        (
            &[("queued.max.request.bytes", "1")],
            "queued.max.bytes must be larger or equal to socket.request.max.bytes",
        ),
        (
            &[("group.coordinator.rebalance.protocols", "consumer")],
            "Disabling the 'classic' protocol is not supported.",
        ),
        (
            &[("group.consumer.session.timeout.ms", "90000")],
            "group.consumer.session.timeout.ms must be less than or equal to \
                 group.consumer.max.session.timeout.ms",
        ),
        (
            &[
                ("log.cleaner.min.compaction.lag.ms", "5"),
                ("log.cleaner.max.compaction.lag.ms", "4"),
            ],
            "conflict topic config setting min.compaction.lag.ms (5) > max.compaction.lag.ms \
                 (4)",
        ),
        (
            &[("cordoned.log.dirs", "/x")],
            "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing \
                 entries : /x",
        ),
    ] {
        assert_eq!(error(pairs), text);
    }
}

#[test]
fn listeners_are_checked() {
    for (pairs, text) in [
        (
            &[("listeners", "localhost:9092")][..],
            "Error creating broker listeners from '[localhost:9092]': Unable to parse \
                 localhost:9092 to a broker endpoint",
        ),
        (
            &[("listeners", "EXT://:9092")],
            "Error creating broker listeners from '[EXT://:9092]': No security protocol \
                 defined for listener EXT",
        ),
        (
            &[("listeners", "PLAINTEXT://:9092,SSL://:9092")],
            "Error creating broker listeners from '[PLAINTEXT://:9092, SSL://:9092]': Each \
                 listener must have a different port, listeners: [PLAINTEXT://:9092, SSL://:9092]",
        ),
        (
            &[("listener.security.protocol.map", "PLAINTEXT:TLS")],
            "Invalid security protocol `TLS` defined in listener.security.protocol.map",
        ),
        (
            &[("advertised.listeners", "PLAINTEXT://0.0.0.0:9092")],
            "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a \
                 routable IP address.",
        ),
        (
            &[("listeners", "SSL://:9092")],
            "inter.broker.listener.name must be a listener name defined in \
                 advertised.listeners. The valid options based on currently configured listeners \
                 are SSL",
        ),
        (
            &[("process.roles", "broker,controller")],
            "If using process.roles, either controller.quorum.bootstrap.servers must contain \
                 the set of bootstrap controllers or controller.quorum.voters must contain a \
                 parseable set of controllers.",
        ),
        (
            &[
                ("process.roles", "broker,controller"),
                ("controller.quorum.voters", "2@localhost:9093"),
            ],
            "If process.roles contains the 'controller' role, the node id 1 must be included \
                 in the set of voters controller.quorum.voters=Set(2)",
        ),
        (
            &[
                ("process.roles", "broker,controller"),
                ("controller.quorum.voters", "1@localhost:9093"),
            ],
            "controller.listener.names must contain at least one value appearing in the \
                 'listeners' configuration when running the KRaft controller role",
        ),
    ] {
        assert_eq!(error(pairs), text);
    }
}

#[test]
fn a_custom_named_listener_is_advertised() {
    let config = parse(&[
        ("listeners", "EXT://0.0.0.0:9092,INT://127.0.0.1:9093"),
        (
            "advertised.listeners",
            "ext://example.org:19092,INT://127.0.0.1:9093",
        ),
        (
            "listener.security.protocol.map",
            "EXT:PLAINTEXT,INT:PLAINTEXT",
        ),
        ("inter.broker.listener.name", "INT"),
    ])
    .expect("valid");

    let advertised: Vec<_> = config
        .advertised_listeners
        .iter()
        .map(|endpoint| {
            (
                endpoint.listener.as_str(),
                endpoint.host.as_deref(),
                endpoint.port,
            )
        })
        .collect();
    assert_eq!(
        advertised,
        [
            ("EXT", Some("example.org"), 19092),
            ("INT", Some("127.0.0.1"), 9093)
        ]
    );
    assert_eq!(config.inter_broker_listener_name, "INT");
}

#[test]
fn trusting_compressed_batches_requires_an_explicit_true() {
    assert!(!parse(&[]).expect("valid").trusts_compressed_batches());
    let config = parse(&[("log.trust.compressed.batches", "True")]).expect("valid");
    assert!(config.trusts_compressed_batches() && config.warnings().is_empty());
    assert!(parse(&[("log.trust.compressed.batches", "yes")]).is_err());
}

#[test]
fn unknown_keys_are_warnings() {
    let config = parse(&[
        ("num.partitons", "3"),
        ("listener.name.plaintext.max.connections", "9"),
    ])
    .expect("valid");
    assert_eq!(
        config.warnings(),
        ["unknown configuration 'num.partitons' is ignored; did you mean 'num.partitions'?"]
    );

    let config = parse(&[
        ("num.partitons", "3"),
        ("foo", "1"),
        ("log.preallocate", "true"),
    ])
    .expect("valid");
    let said = [
        "unknown configurations are ignored: 'foo', 'num.partitons' (did you mean \
             'num.partitions'?)",
        "these settings have no effect: log.preallocate=true (files grow as they are written)",
    ];
    assert_eq!(config.warnings(), said);
}

#[test]
fn a_typo_in_one_of_ottlas_settings_gets_a_suggestion() {
    let config = parse(&[("remote.backup.enabled", "true")]).expect("valid");
    let warning = "unknown configuration 'remote.backup.enabled' is ignored; did you mean \
                   'remote.backup.enable'?";
    assert_eq!(config.warnings(), [warning]);
}

#[test]
fn ottlas_settings_have_values_like_kafkas() {
    let config = parse(&[("log.scrub.interval.ms", "5")]).expect("valid");
    assert_eq!(config.long("log.scrub.interval.ms"), 5);
    assert_eq!(config.long("log.scrub.io.max.bytes.per.second"), 16 << 20);
    assert_eq!(config.hang_timeout_ms(), u64::MAX);
    assert_eq!(config.bootstrap_timeout_ms(), None);
}

#[test]
fn the_settings_of_a_feature_that_is_off_may_be_invalid() {
    let interval = ("remote.backup.interval.ms", "soon");
    parse(&[("remote.backup.enable", "false"), interval]).expect("valid");

    let tiering = ("remote.log.storage.system.enable", "true");
    assert_eq!(
        error(&[("remote.backup.enable", "true"), tiering, interval]),
        "remote.backup.interval.ms=soon: expected milliseconds, from 1 to 4294967295"
    );
}

#[test]
fn the_number_of_fetchers_follows_the_cores_unless_it_is_set() {
    let counts = |pairs: &[(&str, &str)]| {
        let mut config = parse(pairs).expect("valid");
        [1, 7, 8, 16, 256].map(|cores| {
            config.cores = cores;
            config.fetcher_count()
        })
    };

    assert_eq!(counts(&[]), [1, 1, 2, 4, 4]);
    assert_eq!(counts(&[(FETCHERS, "1")]), [1; 5]);
    assert_eq!(counts(&[(FETCHERS, "6")]), [6; 5]);
}
