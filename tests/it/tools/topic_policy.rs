//! Tests the `topic.policy.*` broker settings through the CLI tools.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::IncrementalAlterConfigsRequest;
use ottla_wire::protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use test_support::broker::{Broker, command};
use test_support::call::call;
use test_support::files::data_dir;
use test_support::records::batch;

use super::{assert_fails, call_at, run_ok};

fn broker(rules: &[&str]) -> Broker {
    let settings: Vec<String> = rules
        .iter()
        .map(|rule| format!("--override=topic.policy.{rule}"))
        .collect();
    // Delay retention, because `batch` uses old timestamps.
    let mut options = vec![
        "--ephemeral",
        "--override=log.initial.task.delay.ms=3600000",
    ];
    options.extend(settings.iter().map(String::as_str));
    Broker::start_with(&options)
}

#[tokio::test]
async fn names_and_partition_counts_are_checked_against_the_policy() {
    let broker = broker(&[
        "name.pattern=team-[a-z]{1,9}",
        "max.partitions=3",
        "exempt.pattern=free",
    ]);
    let topics = |words: &str| call_at(&broker, &format!("kafka-topics|{words}"));
    assert_fails(
        topics("--create|--topic|my-team-a"),
        "topic.policy.name.pattern=team-[a-z]{1,9}",
    )
    .await;
    assert_fails(
        topics("--create|--topic|team-a|--partitions|4"),
        "topic.policy.max.partitions=3",
    )
    .await;
    assert_fails(
        topics("--create|--topic|team-a|--replica-assignment|1,1,1,1"),
        "topic.policy.max.partitions=3",
    )
    .await;

    run_ok(topics("--create|--topic|team-a|--partitions|3")).await;
    assert_fails(
        topics("--alter|--topic|team-a|--partitions|4"),
        "topic.policy.max.partitions=3",
    )
    .await;

    run_ok(topics("--create|--topic|free|--partitions|4")).await;
    let described = run_ok(call_at(
        &broker,
        "kafka-configs|--describe|--broker|1|--all",
    ))
    .await;
    assert!(
        described.contains("topic.policy.max.partitions=3 sensitive=false"),
        "{described}"
    );

    broker.connect().await_coordinator(0, "a group");
    assert_eq!(
        run_ok(topics("--list")).await,
        "__consumer_offsets\nfree\nteam-a\n"
    );
}

#[tokio::test]
async fn no_request_deletes_or_empties_a_protected_topic() {
    let broker = broker(&["protected.pattern=kept-.*", "exempt.pattern=.*"]);
    let mut connection = broker.connect();
    connection.create_topic("kept-a", 1);
    connection.create_topic("other", 1);

    connection.create_topic_with(
        "kept-b",
        1,
        &[
            ("retention.ms", "-1"),
            ("cleanup.policy", "compact"),
            ("min.compaction.lag.ms", "60000"),
        ],
    );

    connection.produce("kept-a", 0, batch(&["a"]), -1);
    for words in [
        "kafka-topics|--delete|--topic|kept-a",
        "kafka-delete-records|--topic|kept-a|--all|--yes",
        "kafka-configs|--alter|--topic|kept-a|--add-config|retention.ms=1",
        "kafka-configs|--alter|--topic|kept-a|--add-config|retention.bytes=1",
        "kafka-configs|--alter|--topic|kept-a|--add-config|cleanup.policy=compact",
        "kafka-configs|--alter|--topic|kept-b|--add-config|cleanup.policy=[compact,delete]",
        "kafka-configs|--alter|--topic|kept-b|--delete-config|cleanup.policy",
        "kafka-configs|--alter|--topic|kept-b|--delete-config|retention.ms",
        "kafka-configs|--alter|--topic|kept-b|--delete-config|min.compaction.lag.ms",
        "kafka-configs|--alter|--broker-defaults|--add-config|log.retention.ms=1",
        "kafka-configs|--alter|--broker|1|--add-config|log.retention.bytes=1",
        "kafka-configs|--alter|--broker-defaults|--add-config|topic.policy.protected.pattern=none",
    ] {
        assert_fails(call_at(&broker, words), "topic.policy.protected.pattern").await;
    }

    for words in [
        "kafka-configs|--alter|--topic|kept-a|--add-config|retention.ms=-1,max.message.bytes=9999",
        "kafka-configs|--alter|--broker-defaults|--add-config|log.retention.ms=60000",
        "kafka-topics|--delete|--topic|other",
    ] {
        run_ok(call_at(&broker, words)).await;
    }
    assert_eq!(connection.everything("kept-a"), [(0, "a".to_owned())]);
}

#[tokio::test]
async fn a_nonsensical_rule_fails_startup() {
    for (rule, words) in [
        ("max.partitions=0", "of at least 1"),
        (
            "protected.pattern=orders,payments",
            "one regular expression",
        ),
        ("protected.pattern=\"orders\"", "one regular expression"),
        ("protected.pattern=“orders”", "one regular expression"),
        ("protected.pattern=prod-*|_schemas", "write .* for any text"),
        ("protected.pattern=^(a|prod*)$", "write .* for any text"),
        ("name.pattern=*", "topic.policy.name.pattern=*"),
    ] {
        assert_fails(
            call("ottla serve --ephemeral --listen 127.0.0.1:0 --override")
                .argument(&format!("topic.policy.{rule}")),
            words,
        )
        .await;
    }
}

#[test]
fn the_changes_of_one_request_are_judged_together() {
    let change = |resource_type, resource: &str, name: &str, value: Option<&str>| {
        let config_operation = i8::from(value.is_none());
        let config = AlterableConfig {
            name: name.to_owned(),
            config_operation,
            value: value.map(str::to_owned),
            ..Default::default()
        };
        AlterConfigsResource {
            resource_type,
            resource_name: resource.to_owned(),
            configs: vec![config],
            ..Default::default()
        }
    };

    let of_topic = change(2, "kept", "retention.ms", None);
    let of_brokers = change(4, "", "log.retention.ms", Some("1"));
    for resources in [
        vec![of_topic.clone(), of_brokers.clone()],
        vec![of_brokers, of_topic],
    ] {
        let broker = broker(&["protected.pattern=kept"]);
        let mut connection = broker.connect();
        connection.create_topic_with("kept", 1, &[("retention.ms", "86400000")]);
        let altered = connection.call(
            &IncrementalAlterConfigsRequest {
                resources,
                ..Default::default()
            },
            1,
        );

        let codes: Vec<_> = altered
            .responses
            .iter()
            .map(|response| ErrorCode::from_code(response.error_code))
            .collect();
        assert_eq!(codes, [ErrorCode::None, ErrorCode::PolicyViolation]);
    }
}

fn with_provider(storage: &str) -> std::process::Command {
    let mut serve = command(&[storage, "--listen", "127.0.0.1:0"]);
    for setting in [
        "topic.policy.protected.pattern=kept",
        "config.providers=env",
        "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        "config.providers.env.param.allowlist.pattern=KEEP.*",
    ] {
        serve.args(["--override", setting]);
    }
    serve
}

#[tokio::test]
async fn a_default_with_an_unresolvable_reference_deletes_nothing() {
    let (_keep, dir) = data_dir();
    let data = format!("--data={}", dir.display());
    let broker = Broker::start_command(
        with_provider(&data)
            .env("KEEP", "31536000000")
            .env("KEEP_BY", "compact"),
    );
    let defaults = "log.retention.ms=${env:KEEP},log.cleaner.min.compaction.lag.ms=${env:KEEP},log.cleanup.policy=${env:KEEP_BY}";
    run_ok(call_at(
        &broker,
        &format!("kafka-configs|--alter|--broker-defaults|--add-config|{defaults}"),
    ))
    .await;
    broker.connect().create_topic("kept", 1);
    broker.kill();

    let broker = Broker::start_command(&mut with_provider(&data));
    let described = run_ok(call_at(
        &broker,
        "kafka-configs|--describe|--topic|kept|--all",
    ))
    .await;

    for config in [
        " retention.ms=-1 ",
        " cleanup.policy= ",
        " min.compaction.lag.ms=9223372036854775807 ",
    ] {
        assert!(described.contains(config), "{config}: {described}");
    }
}

#[tokio::test]
async fn startup_applies_usable_defaults_and_reports_the_others_once() {
    let (_keep, dir) = data_dir();
    let data = format!("--data={}", dir.display());
    let broker = Broker::start_command(with_provider(&data).envs([
        ("KEEP", "-1"),
        ("KEEP_BY", "compact"),
        ("KEEP_LOST", "99"),
    ]));
    let defaults = "config.providers=own,config.providers.own.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider,\
        log.cleanup.policy=${own:KEEP_BY},log.retention.ms=${env:KEEP},log.cleaner.delete.retention.ms=${env:KEEP_LOST},\
        log.cleaner.dedupe.buffer.size=2000000,min.insync.replicas=2";
    run_ok(call_at(
        &broker,
        &format!("kafka-configs|--alter|--broker-defaults|--add-config|{defaults}"),
    ))
    .await;

    broker.kill();
    let log = tempfile::NamedTempFile::new().expect("a file");
    let mut serve = with_provider(&data);
    serve.stderr(log.reopen().expect("the file opens"));
    let broker = Broker::start_command(
        serve
            .arg("--override=log.cleaner.threads=2")
            .envs([("KEEP", "0"), ("KEEP_BY", "compact")]),
    );
    broker.connect().create_topic("kept", 1);

    let described = run_ok(call_at(
        &broker,
        "kafka-configs|--describe|--topic|kept|--all",
    ))
    .await;

    for config in [
        " retention.ms=-1 ",
        " cleanup.policy=compact ",
        " delete.retention.ms=31536000000 ",
        " min.insync.replicas=2 ",
    ] {
        assert!(described.contains(config), "{config}: {described}");
    }

    assert_eq!(broker.terminate(), Some(0));
    let log = std::fs::read_to_string(log.path()).expect("the log");
    assert_eq!(log.matches("a dynamic broker config").count(), 3, "{log}");
}

#[tokio::test]
async fn open_logs_follow_a_default_whose_file_comes_back() {
    let (_keep, dir) = data_dir();
    let values = tempfile::tempdir().expect("a directory");
    let file = values.path().join("values");

    let start = || {
        Broker::start_with(&[
            &format!("--data={}", dir.display()),
            "--override=config.providers=file",
            "--override=config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider",
            &format!(
                "--override=config.providers.file.param.allowed.paths={}",
                values.path().display()
            ),
        ])
    };

    std::fs::write(&file, "max=200").expect("written");
    let broker = start();
    let default = format!("message.max.bytes=${{file:{}:max}}", file.display());
    run_ok(call_at(
        &broker,
        &format!("kafka-configs|--alter|--broker-defaults|--add-config|{default}"),
    ))
    .await;
    broker.kill();
    std::fs::remove_file(&file).expect("removed");

    let broker = start();
    broker.connect().create_topic("open", 1);
    let produce = || {
        broker
            .connect()
            .produce("open", 0, batch(&[&"x".repeat(300)]), 1)
            .error_code
    };
    assert_eq!(produce(), 0);

    std::fs::write(&file, "max=200").expect("written");
    broker.connect().create_topic("any-change", 1);
    test_support::wait::eventually("the limit applies", || {
        (produce() == ErrorCode::MessageTooLarge.code()).then_some(())
    });
}

#[tokio::test]
async fn a_protected_topic_cannot_lower_a_retention_that_a_config_provider_sets() {
    let broker = Broker::start_command(with_provider("--ephemeral").env("KEEP", "-1"));
    run_ok(call_at(
        &broker,
        "kafka-configs|--alter|--broker-defaults|--add-config|log.retention.ms=${env:KEEP}",
    ))
    .await;
    broker.connect().create_topic("kept", 1);
    assert_fails(
        call_at(
            &broker,
            "kafka-configs|--alter|--topic|kept|--add-config|retention.ms=1",
        ),
        "is protected",
    )
    .await;

    run_ok(call_at(
        &broker,
        "kafka-configs|--alter|--topic|kept|--add-config|retention.ms=-1",
    ))
    .await;
}

#[tokio::test]
async fn a_dynamic_retention_outlasts_a_start_with_configs_that_contradict_each_other() {
    let (_keep, dir) = data_dir();
    let dir = dir.display().to_string();
    let broker = Broker::start_with(&["--data", &dir]);
    broker.connect().create_topic("kept", 1);
    run_ok(call_at(
        &broker,
        "kafka-configs|--alter|--broker-defaults|--add-config|log.retention.ms=-1,log.cleaner.dedupe.buffer.size=2000000",
    ))
    .await;
    broker.kill();
    let broker = Broker::start_with(&["--data", &dir, "--override=log.cleaner.threads=2"]);
    let described = run_ok(call_at(
        &broker,
        "kafka-configs|--describe|--topic|kept|--all",
    ))
    .await;
    assert!(described.contains(" retention.ms=-1 "), "{described}");
}

#[tokio::test]
async fn a_topic_whose_timestamp_type_cannot_be_resolved_takes_no_records() {
    let (_keep, dir) = data_dir();
    let data = format!("--data={}", dir.display());
    let broker = Broker::start_command(with_provider(&data).env("KEEP_FROM", "LogAppendTime"));
    run_ok(call_at(&broker, "kafka-configs|--alter|--broker-defaults|--add-config|log.message.timestamp.type=${env:KEEP_FROM}")).await;
    broker.connect().create_topic("open", 1);
    broker.kill();
    let broker = Broker::start_command(&mut with_provider(&data));
    let produce = || {
        broker
            .connect()
            .produce("open", 0, batch(&["x"]), 1)
            .error_code
    };
    assert_eq!(produce(), ErrorCode::KafkaStorageError.code());
    run_ok(call_at(&broker, "kafka-configs|--alter|--broker-defaults|--add-config|log.message.timestamp.type=LogAppendTime")).await;
    test_support::wait::eventually("records are taken", || (produce() == 0).then_some(()));
}

#[tokio::test]
async fn a_protected_topic_keeps_log_append_time() {
    let broker = Broker::start_command(&mut with_provider("--ephemeral"));
    broker.connect().create_topic("kept", 1);
    run_ok(call_at(
        &broker,
        "kafka-configs|--alter|--topic|kept|--add-config|message.timestamp.type=LogAppendTime",
    ))
    .await;
    assert_fails(
        call_at(
            &broker,
            "kafka-configs|--alter|--topic|kept|--delete-config|message.timestamp.type",
        ),
        "is protected",
    )
    .await;
}

#[tokio::test]
async fn enabling_elr_cannot_violate_the_min_isr_policy() {
    let (_keep, dir) = data_dir();
    let dir = dir.display().to_string();
    let broker = Broker::start_with(&["--data", &dir]);
    broker.connect().create_topic("old", 1);
    run_ok(call_at(
        &broker,
        "kafka-features|downgrade|--feature|eligible.leader.replicas.version=0",
    ))
    .await;
    run_ok(call_at(
        &broker,
        "kafka-configs|--alter|--broker|1|--add-config|min.insync.replicas=2",
    ))
    .await;
    broker.kill();

    let broker = Broker::start_with(&[
        "--data",
        &dir,
        "--override=topic.policy.min.insync.replicas=2",
    ]);
    call_at(
        &broker,
        "kafka-features|upgrade|--feature|eligible.leader.replicas.version=1",
    )
    .output()
    .await;

    let described = run_ok(call_at(
        &broker,
        "kafka-configs|--describe|--topic|old|--all",
    ))
    .await;
    assert!(described.contains(" min.insync.replicas=2 "), "{described}");
}

#[tokio::test]
async fn configs_that_some_nodes_may_not_follow_are_accepted_with_a_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log");
    let mut command = with_provider("--ephemeral");
    let broker = Broker::start_command(
        command
            .env("KEEP", "2")
            .env("KAFKA_LOG", "warn")
            .stderr(std::fs::File::create(&log).expect("created")),
    );
    let alter = async |words: &str| {
        let output = call_at(&broker, &format!("kafka-configs|--alter|{words}"))
            .output()
            .await;
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };

    for (words, warning) in [
        (
            "--broker-defaults|--add-config|min.insync.replicas=${env:KEEP}",
            "keeps no eligible leader replicas",
        ),
        (
            "--broker-defaults|--add-config|min.insync.replicas=${env:KEEP}",
            "fail on the reference in min.insync.replicas",
        ),
        (
            "--broker-defaults|--add-config|log.retention.ms=${env:KEEP}",
            "fail on the reference in log.retention.ms",
        ),
        (
            "--broker|1|--add-config|leader.replication.throttled.rate=${env:KEEP}",
            "fail on the reference in leader.replication",
        ),
        (
            "--broker|1|--add-config|config.providers=own,config.providers.own.class=FileConfigProvider",
            "move the providers",
        ),
        (
            "--broker|1|--add-config|unclean.leader.election.enable=false",
            "only while node 1 is the active controller",
        ),
        (
            "--broker|01|--add-config|log.retention.ms=-1",
            "set it for broker 1",
        ),
    ] {
        assert_eq!(alter(words).await.matches(warning).count(), 1, "{words}");
        test_support::wait::eventually(warning, || {
            std::fs::read_to_string(&log)
                .ok()
                .filter(|log| log.contains(warning))
        });
    }

    assert_eq!(
        alter("--broker|1|--add-config|listener.name.plaintext.ssl.key.password=${env:KEEP}").await,
        ""
    );
}

#[tokio::test]
async fn the_log_warns_of_a_secret_on_which_apache_kafka_would_fail() {
    let (keep, dir) = data_dir();
    let data = format!("--data={}", dir.display());
    let log = keep.path().join("log");
    let start = |command: &mut std::process::Command| {
        Broker::start_command(
            command
                .env("KAFKA_LOG", "warn")
                .stderr(std::fs::File::create(&log).expect("created")),
        )
    };

    let logs = |text: &str| {
        test_support::wait::eventually(text, || {
            std::fs::read_to_string(&log)
                .ok()
                .filter(|log| log.contains(text))
        })
    };

    let broker = start(with_provider(&data).env("KEEP", "secret"));
    run_ok(call_at(&broker, "kafka-configs|--alter|--broker|1|--add-config|listener.name.plaintext.ssl.key.password=${env:KEEP}")).await;
    logs("move it to the nodes' files");
    broker.kill();
    let _broker = start(&mut with_provider(&data));
    logs("mend or delete it before one of them runs");
}
