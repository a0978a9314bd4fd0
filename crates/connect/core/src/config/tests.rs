use std::sync::Arc;

use ottla_client_core::ClientKind;
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConfigProblem, ConfigType, ConnectError, Connector, Context,
    Offsets, Plugin, Properties, Result, SinkConnector, SinkTask, SourceConnector, SourceTask,
    async_trait,
};

use super::adaptation::AdaptedConfig;
use super::connector::converter_warnings;
use super::diagnostic::Severity;
use super::layout::SubPlugin;
use super::secrets::hide_secrets;
use super::{
    Clients, ConnectorConfig, Mode, ResolvedConfig, WorkerConfig, check, check_compatibility,
    config_for_display, restore_secrets, validate,
};
use crate::plugins::{PluginType, Plugins};

const SINK: &str = "name=n connector.class=DemoSink topics=t";
const SOURCE: &str = "name=n connector.class=DemoSource";

struct DemoConnector;

#[async_trait]
impl Connector for DemoConnector {
    async fn validate(&self, config: &Config) -> Vec<ConfigProblem> {
        assert_ne!(config.string("url"), "panic");
        config
            .optional("url")
            .map(|url| ConfigProblem::new("url", format!("{url} does not answer")))
            .into_iter()
            .collect()
    }
}

#[async_trait]
impl SinkConnector for DemoConnector {
    async fn start_task(&self, _: &Config, _: Context) -> Result<Box<dyn SinkTask>> {
        Err(ConnectError::failed("it only validates"))
    }
}

#[async_trait]
impl SourceConnector for DemoConnector {
    async fn start_task(&self, _: &Config, _: Context, _: Offsets) -> Result<Box<dyn SourceTask>> {
        Err(ConnectError::failed("it only validates"))
    }
}

fn plugins() -> Plugins {
    let keys = || {
        let types = [
            ("url", ConfigType::String),
            ("pin", ConfigType::Password),
            ("port", ConfigType::Int),
            ("table.include.list", ConfigType::List),
        ];
        ConfigDef::new(&types.map(|(name, ty)| ConfigKey::new(name, ty, "")))
    };
    Plugins::new(vec![
        Plugin::sink("demo.DemoSinkConnector", keys, || Box::new(DemoConnector)),
        Plugin::source("demo.DemoSourceConnector", keys, || Box::new(DemoConnector))
            .with_aliases(&["old.OldSourceConnector"]),
    ])
}

fn properties(text: &str) -> Properties {
    text.split_whitespace()
        .filter_map(|pair| pair.split_once('='))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

fn worker(more: &str) -> WorkerConfig {
    let usual = "bootstrap.servers=127.0.0.1:1 key.converter=JsonConverter value.converter=JsonConverter offset.storage.file.filename=x";
    WorkerConfig::new(
        Mode::Standalone,
        properties(&format!("{usual} {more}")),
        &|_| false,
        false,
    )
    .expect("a worker")
}

async fn validation_errors(worker: &WorkerConfig, base: &str, more: &str) -> String {
    match validate(worker, &plugins(), &properties(&format!("{base} {more}"))).await {
        Ok(infos) => infos.errors().join("\n"),
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn typical_configs_are_valid() {
    for (base, more) in [
        (
            SINK,
            "key.converter=org.apache.kafka.connect.storage.StringConverter key.converter.schemas.enable=false",
        ),
        (
            SINK,
            "value.converter=Json value.converter.schema.registry.url=http://r key.converter.schemas.enable=TRUE",
        ),
        (
            SINK,
            "consumer.override.max.poll.records=5 errors.deadletterqueue.topic.name=dead errors.tolerance=ALL",
        ),
        (
            SINK,
            "transforms=a,a.b transforms.a.type=Filter transforms.a.b.type=Filter \
             transforms.a.predicate=p predicates=p predicates.p.type=RecordIsTombstone",
        ),
        (
            SOURCE,
            "connector.class=OldSource topic.creation.enable=true pin=pa${ss}word",
        ),
        (
            SOURCE,
            "topic.creation.default.partitions=-1 topic.creation.default.replication.factor=1 topic.creation.default.retention.ms=5",
        ),
    ] {
        assert_eq!(
            validation_errors(&worker(""), base, more).await,
            "",
            "{more}"
        );
    }
}

#[tokio::test]
async fn errors_name_the_invalid_key() {
    let filter = "transforms=a transforms.a.type=Filter";
    for (base, more, error) in [
        (SINK, "task.max=2", "Did you mean tasks.max?"),
        (
            SINK,
            "value.converter=Json value.converter.schema.enable=false",
            "value.converter.schema.enable. Did you mean value.converter.schemas.enable?",
        ),
        (SINK, "transforms=a", "\"transforms.a.type\""),
        (
            SINK,
            &format!("{filter} transforms.a.predicate=p"),
            "which predicates does not list",
        ),
        (
            SINK,
            &format!("{filter} transforms.a.predicate="),
            "transforms.a.predicate is empty",
        ),
        (
            SINK,
            &format!("{filter} transforms.a.negate=true"),
            "no config 'transforms.a.predicate'",
        ),
        (SINK, "topics.regex=t.*", "mutually exclusive"),
        (SINK, "topics=t.*", "belongs in topics.regex"),
        (
            SINK,
            "topics= topics.regex=d.* errors.deadletterqueue.topic.name=dead",
            "may not be matched",
        ),
        (
            SINK,
            "consumer.override.max.pol.records=5",
            "Did you mean consumer.override.max.poll.records?",
        ),
        (
            SINK,
            "consumer.override.max.poll.records=many",
            "Not a number",
        ),
        (
            SINK,
            "consumer.override.enable.auto.commit=true",
            "commits only what it has written",
        ),
        (
            SINK,
            "consumer.override.sasl.password.command=true",
            "may name a program",
        ),
        (SINK, "connector.plugin.version=3.6.1", "only one version"),
        (
            SINK,
            "consumer.override.interceptor.classes=com.example.Decrypt",
            "cannot run interceptors",
        ),
        (
            SINK,
            "colour=red",
            "Remove it if DemoSinkConnector may do without it",
        ),
        (
            SINK,
            "transforms=a transforms.a.type=ReplaceField$Value transforms.a.blacklst=x",
            "Did you mean transforms.a.exclude?",
        ),
        (
            SINK,
            "transforms=a transforms.a.type=org.apache.kafka.connect.transforms.MaskField",
            "MaskField$Value for values, or",
        ),
        (SINK, "connector.runtime=java", "needs Java's worker"),
        (SINK, "connector.runtime=jav", "only the value java"),
        (SINK, "pin=${vault:db:pin}", "names no provider 'vault'"),
        (SINK, "pin=[hidden]", "in place of a secret"),
        (SINK, "url=panic", "has panicked"),
        (
            SINK,
            "connector.class=com.example.Sink",
            "move NAME --java`. The classes are: demo.DemoSinkConnector, demo.",
        ),
        (
            SINK,
            "connector.class=io.debezium.connector.postgresql.PostgresConnector",
            "--features postgres",
        ),
        (
            SOURCE,
            "exactly.once.support=required",
            "does not have exactly-once source support enabled",
        ),
        (
            SOURCE,
            "transaction.boundary=connector",
            "does not support connector-defined",
        ),
        (
            SOURCE,
            "topic.creation.default.partitions=1",
            "\"topic.creation.default.replication.factor\"",
        ),
    ] {
        let errors = validation_errors(&worker(""), base, more).await;
        assert!(errors.contains(error), "{more}: {errors}");
    }
}

#[tokio::test]
async fn keys_that_java_ignores_only_cause_a_warning() {
    let monitoring = "interceptor.classes=io.confluent.monitoring.clients.interceptor.MonitoringConsumerInterceptor";
    for (base, more, warning) in [
        (SINK, "schemas.enable=false", "schemas.enable has no effect"),
        (
            SINK,
            "tasks.max=2 internal.key.converter=Json",
            "internal.key.converter has no effect",
        ),
        (
            SINK,
            "consumer.max.poll.records=5",
            "consumer.override.max.poll.records",
        ),
        (
            SINK,
            "_comment=none connector.runtime=native",
            "runs natively wherever it can",
        ),
        (
            SINK,
            "value.converter=Avro value.converter.schema.registry.url=http://127.0.0.1:1 value.converter.ssl.protocol=TLS",
            "as in Java",
        ),
        (SINK, "table.include=a", "by the name table.include.list"),
        (
            SINK,
            "consumer.override.colour=red",
            "does not use that property",
        ),
        (
            SINK,
            &format!("consumer.override.{monitoring}"),
            "only reports",
        ),
        (
            SINK,
            "value.converter.schemas.enable=false",
            "unless the connector also sets value.converter",
        ),
        (
            SINK,
            "transforms.a.type=Filter",
            "transforms does not list its alias",
        ),
        (
            SINK,
            "transforms=a transforms.a.type=Filter transforms.a.field=x",
            "Filter does not read it",
        ),
        (
            SINK,
            "transforms=a transforms.a.type=HoistField$Key transforms.a.field=x transforms.a.fields=y",
            "transforms.a.fields has no",
        ),
        (SINK, "topic.creation.default.partitions=1", "only a source"),
        (
            SOURCE,
            "errors.deadletterqueue.topic.name=dead",
            "only a sink has",
        ),
        (
            SOURCE,
            "offsets.storage.topic=own",
            "keeps offsets in a file",
        ),
        (
            SOURCE,
            "topic.creation.big.partitions=9",
            "topic.creation.groups does not list",
        ),
    ] {
        let infos = validate(
            &worker(""),
            &plugins(),
            &properties(&format!("{base} {more}")),
        )
        .await
        .expect("a result");
        assert_eq!(infos.errors().join("\n"), "", "{more}");
        assert!(
            matches!(infos.warnings()[..], [only] if only.contains(warning)),
            "{more}: {:?}",
            infos.warnings()
        );
    }
}

#[tokio::test]
async fn a_stored_config_is_rejected_only_if_records_would_differ() {
    let worker = worker("");
    let avro = "value.converter=Avro value.converter.schema.registry.url=http://127.0.0.1:1 value.converter";
    for (more, runs) in [
        ("task.max=2", true),
        ("colour=red", true),
        ("connector.plugin.version=3.6.1", true),
        ("consumer.override.enable.auto.commit=true", true),
        ("consumer.override.max.pol.records=5", true),
        (
            "consumer.override.interceptor.classes=com.example.Decrypt",
            false,
        ),
        (&format!("{avro}.rule.executors=encrypt"), false),
    ] {
        let text = format!("{SINK} {more}");
        assert_ne!(validation_errors(&worker, &text, "").await, "", "{more}");
        let checked = check(
            &worker,
            &plugins(),
            &ResolvedConfig::new(&worker, &properties(&text))
                .await
                .expect("resolved"),
        );
        assert_eq!(
            checked.ok().map(|warnings| warnings.len()),
            runs.then_some(1),
            "{more}"
        );
    }
}

#[tokio::test]
async fn errors_are_attached_to_the_invalid_key() {
    for (more, key) in [
        (
            "type=Cast$Value transforms.a.spec=n:decimal",
            "transforms.a.spec",
        ),
        (
            "type=Cast$Value transforms.a.spec=a:b:c",
            "transforms.a.spec",
        ),
        (
            "type=ReplaceField$Value transforms.a.renames=x",
            "transforms.a.renames",
        ),
        (
            "type=ReplaceField$Value transforms.a.blacklist=x,,y",
            "transforms.a.blacklist",
        ),
        ("type=InsertField$Value", "transforms.a.type"),
    ] {
        let config = properties(&format!("{SINK} transforms=a transforms.a.{more}"));
        let infos = validate(&worker(""), &plugins(), &config)
            .await
            .expect("a result");
        assert!(
            infos.has_error(key) && infos.errors().len() == 1,
            "{more}: {:?}",
            infos.errors()
        );
    }
}

#[tokio::test]
async fn a_new_key_wins_over_its_old_name() {
    let transform = format!(
        "{SINK} transforms=a transforms.a.type=ReplaceField$Value transforms.a.blacklist=old"
    );
    for (more, value) in [
        ("", "old"),
        ("transforms.a.exclude=new", "new"),
        ("transforms.a.exclude=", ""),
    ] {
        let config = connector(worker(""), &format!("{transform} {more}")).await;
        assert_eq!(config.values.originals()["transforms.a.exclude"], value);
    }
}

#[tokio::test]
async fn worker_tolerates_java_classes_from_common_docker_images() {
    let worker = worker(
        "producer.interceptor.classes=io.confluent.monitoring.clients.interceptor.MonitoringProducerInterceptor \
         config.providers=e,maps config.providers.e.class=io.strimzi.kafka.EnvVarConfigProvider \
         config.providers.maps.class=io.strimzi.kafka.KubernetesConfigMapConfigProvider",
    );
    assert_eq!(
        (
            worker.warnings().len(),
            Clients::check_worker(&worker).expect("clients").len()
        ),
        (2, 0)
    );
    assert_eq!(validation_errors(&worker, SINK, "pin=${e:PATH}").await, "");
    assert!(
        validation_errors(&worker, SINK, "pin=${maps:a/b:pin}")
            .await
            .contains("names no provider 'maps'")
    );
}

#[test]
fn a_worker_can_show_passwords_as_java_does() {
    let config = properties(&format!("{SINK} pin=1"));
    assert_eq!(
        ["", "rest.hide.passwords=false"].map(|key| config_for_display(
            &worker(key),
            &plugins(),
            &config
        )["pin"]
            .clone()),
        ["[hidden]", "1"]
    );
}

#[tokio::test]
async fn the_policy_limits_overrides() {
    let worker = worker(
        "connector.client.config.override.policy=Allowlist connector.client.config.override.allowlist=linger.ms",
    );
    assert_eq!(
        validation_errors(&worker, SOURCE, "producer.override.linger.ms=1").await,
        ""
    );
    assert!(
        validation_errors(&worker, SOURCE, "producer.override.acks=1")
            .await
            .starts_with("The 'Allowlist' policy does not allow 'acks'")
    );
}

#[tokio::test]
async fn validation_result_shows_references_but_no_secrets() {
    let allowed = tempfile::tempdir().expect("a folder");
    let other = tempfile::tempdir().expect("a folder");
    let [inside, outside] = [&allowed, &other].map(|folder| {
        std::fs::write(folder.path().join("secret"), "hunter2").expect("written");
        format!("${{d:{}:secret}}", folder.path().display())
    });
    let provider = "config.providers=d config.providers.d.class=DirectoryConfigProvider config.providers.d.param.allowed.paths";
    let worker = worker(&format!("{provider}={}", allowed.path().display()));

    for (more, shown) in [
        (
            format!("port={inside}"),
            format!("Invalid value {inside} for"),
        ),
        (
            format!("url=http://u:{inside}@h pin=hunter2"),
            format!("http://u:{inside}@h does not answer"),
        ),
        (
            "url=http://u:hunter2@h".to_owned(),
            "http://u:[hidden]@h does not answer".to_owned(),
        ),
        (
            "pim=hunter2 admin.override.ssl.key.password=hunter2".to_owned(),
            "Did you mean pin?".to_owned(),
        ),
        (
            format!("transforms={inside}"),
            "an alias cannot come from".to_owned(),
        ),
        (
            format!("predicates={inside}"),
            "an alias cannot come from".to_owned(),
        ),
        (format!("pin={outside}"), "has no such value".to_owned()),
    ] {
        let result = validate(&worker, &plugins(), &properties(&format!("{SINK} {more}")))
            .await
            .expect("a result")
            .to_json()
            .to_string();
        assert!(
            result.contains(&shown) && !result.contains("hunter2"),
            "{more}: {result}"
        );
    }
}

#[test]
fn resubmitting_a_masked_config_keeps_its_secrets() {
    let stored = properties(&format!(
        "{SINK} pin=1 url=redis://:2@h consumer.override.sasl.jaas.config=3 \
         key.converter.basic.auth.user.info=4"
    ));
    let mut shown = hide_secrets(&plugins(), &stored);
    assert_eq!(
        shown
            .values()
            .filter(|value| value.contains("[hidden]"))
            .count(),
        4
    );
    restore_secrets(&plugins(), &mut shown, &stored);
    assert_eq!(shown, stored);
}

#[test]
fn secrets_are_not_restored_after_an_address_change() {
    let stored = properties(&format!(
        "{SINK} pin=1 database.hostname=a database.sslmode=verify-full link=http://a"
    ));
    let is_kept = |change: &dyn Fn(&mut Properties)| {
        let mut config = hide_secrets(&plugins(), &stored);
        change(&mut config);
        restore_secrets(&plugins(), &mut config, &stored);
        config["pin"] == "1"
    };
    let after = |setting: &str| is_kept(&|config| config.extend(properties(setting)));
    assert_eq!(
        ["tasks.max=2", "ssl.key.password=new"].map(after),
        [true; 2]
    );
    assert_eq!(
        [
            "database.hostname=b",
            "link=http://b",
            "http.proxy.host=b",
            "connector.class=Other"
        ]
        .map(after),
        [false; 4]
    );
    assert!(!is_kept(&|config| _ = config.remove("database.sslmode")));
}

async fn connector(worker: WorkerConfig, text: &str) -> ConnectorConfig {
    let resolved = ResolvedConfig::new(&worker, &properties(text))
        .await
        .expect("resolved");
    ConnectorConfig::new(&Arc::new(worker), &Arc::new(plugins()), &resolved).expect("a config")
}

#[tokio::test]
async fn a_task_reads_the_topics_of_its_own_config_even_if_the_connectors_is_newer() {
    let config = connector(worker(""), SINK).await;
    assert_eq!(
        config.subscription(&properties("topics=old,older")),
        (vec!["old", "older"], None)
    );
    assert_eq!(
        config.subscription(&properties("topics= topics.regex=old.*")),
        (vec![], Some("old.*"))
    );
    assert_eq!(config.subscription(&properties("url=u")), (vec!["t"], None));
}

#[tokio::test]
async fn clients_inherit_worker_credentials_only_without_own_settings() {
    for (of_worker, of_connector, inherits) in [
        ("", "", true),
        ("producer.security.protocol=SSL", "", false),
        ("", "producer.override.bootstrap.servers=127.0.0.1:2", false),
    ] {
        let config = connector(
            worker(&format!("sasl.password=p {of_worker}")),
            &format!("{SOURCE} {of_connector}"),
        )
        .await;
        assert_eq!(
            config
                .clients()
                .properties(ClientKind::Producer, "id")
                .expect("allowed")
                .contains_key("sasl.password"),
            inherits
        );
    }
}

#[tokio::test]
async fn a_new_topic_gets_the_settings_of_its_first_group() {
    let groups = "groups=a,b default.partitions=2 default.replication.factor=-1 a.include=x.* \
                  a.exclude=xb a.cleanup.policy=compact b.include=x.*,y b.partitions=5";
    let groups: Vec<String> = groups
        .split_whitespace()
        .map(|pair| format!("topic.creation.{pair}"))
        .collect();
    let creation = connector(worker(""), &format!("{SOURCE} {}", groups.join(" ")))
        .await
        .topic_creation()
        .expect("valid")
        .expect("groups");
    let topics = ["xa", "xb", "y", "z"]
        .map(|name| creation.new_topic(name))
        .map(|topic| (topic.num_partitions, topic.configs.len()));
    assert_eq!(
        topics,
        [(Some(2), 1), (Some(5), 0), (Some(5), 0), (Some(2), 0)]
    );
}

#[test]
fn a_real_worker_file_loads_with_warnings_for_ignored_keys() {
    let worker = worker(
        "plugin.path=${HOME}/plugins group.id=g linger.ms=1 offset.flush.intervall.ms=1 \
         producer.linger.ms=1",
    );
    let advice = [
        "standalone",
        "producer.linger.ms?",
        "offset.flush.interval.ms?",
        "Kafka's jars",
    ];
    assert_eq!(worker.warnings().len(), advice.len());
    assert!(
        worker
            .warnings()
            .iter()
            .zip(advice)
            .all(|(warning, advice)| warning.ends_with(advice)),
        "{:?}",
        worker.warnings()
    );
}

#[test]
fn ignored_worker_converter_settings_are_reported() {
    let plugins = plugins();
    let settings =
        "schemas.enable=false normalize.schemas=true auto.register.schema=false use.schema.id=5";
    let settings = properties(
        &settings
            .split(' ')
            .map(|pair| format!("value.converter.{pair} "))
            .collect::<String>(),
    );
    let warnings = converter_warnings(
        &plugins,
        &SubPlugin::converter(&plugins, "value.converter", PluginType::Converter, "Avro"),
        &settings,
    );
    let [lacking, misspelt] = &warnings[..] else {
        panic!("{warnings:?}")
    };

    assert!(
        lacking.contains("use.schema.id is not supported")
            && misspelt.ends_with("value.converter.auto.register.schemas?")
    );
}

const POSTGRES: &str = "io.debezium.connector.postgresql.PostgresConnector";
const MYSQL: &str = "io.debezium.connector.mysql.MySqlConnector";
const JDBC: &str = "io.confluent.connect.jdbc.JdbcSourceConnector";

/// Returns stub database connectors, to which the Java plugins' key rules apply.
fn database_plugins() -> Plugins {
    let keys = || {
        let names = [
            "topic.prefix",
            "database.sslmode",
            "plugin.name",
            "snapshot.mode",
            "connection.url",
            "connection.attempts",
        ];
        ConfigDef::new(&names.map(|name| ConfigKey::new(name, ConfigType::String, "")))
            .with_prefix("connection.")
    };
    Plugins::new(
        [POSTGRES, MYSQL, JDBC]
            .map(|class| Plugin::source(class, keys, || Box::new(DemoConnector)))
            .into(),
    )
}

fn adapt_config(class: &str, text: &str) -> AdaptedConfig {
    let plugins = database_plugins();
    AdaptedConfig::new(
        &plugins,
        plugins.connector(class).expect("a class"),
        &properties(text),
    )
}

#[test]
fn debezium_1_configs_add_truncate_to_skipped_operations() {
    for (class, text, skipped) in [
        (
            POSTGRES,
            "database.server.name=a skipped.operations=d",
            "d,t",
        ),
        (MYSQL, "database.server.name=a skipped.operations=none", "t"),
        (
            POSTGRES,
            "topic.prefix=a truncate.handling.mode=skip skipped.operations=u,d",
            "u,d,t",
        ),
        (
            POSTGRES,
            "database.server.name=a truncate.handling.mode=include skipped.operations=d",
            "d",
        ),
        (POSTGRES, "topic.prefix=a skipped.operations=d", "d"),
    ] {
        let AdaptedConfig {
            properties,
            remarks,
            ..
        } = adapt_config(class, text);
        assert_eq!(properties["skipped.operations"], skipped, "{text}");
        let is_advised = remarks.iter().any(|remark| {
            remark
                .problem
                .message
                .ends_with(&format!("skipped.operations={skipped}."))
        });
        assert_eq!(is_advised, skipped.ends_with('t'), "{text}: {remarks:?}");
    }
}

#[test]
fn only_driver_parameters_that_change_behavior_are_rejected() {
    for (class, setting, weight, left) in [
        (JDBC, "connection.colour=red", Some(Severity::Warning), ""),
        (
            JDBC,
            "connection.tinyInt1isBit=true",
            Some(Severity::Warning),
            "",
        ),
        (
            JDBC,
            "connection.sslmod=require",
            Some(Severity::RejectNew),
            "",
        ),
        (JDBC, "connection.attempt=1", Some(Severity::RejectNew), ""),
        (
            JDBC,
            "connection.channelBinding=require",
            Some(Severity::RejectAll),
            "",
        ),
        (
            JDBC,
            "connection.tinyInt1isBit=false",
            Some(Severity::RejectAll),
            "",
        ),
        (
            JDBC,
            "connection.sslMode=REQUIRED",
            None,
            "connection.sslMode=REQUIRED",
        ),
        (
            JDBC,
            "connection.url=jdbc:sqlite:x",
            None,
            "connection.url=jdbc:sqlite:x",
        ),
        (
            JDBC,
            "connection.url=jdbc:oracle:thin",
            Some(Severity::RejectAll),
            "connection.url=jdbc:oracle:thin",
        ),
        (
            POSTGRES,
            "database.channelBinding=require",
            Some(Severity::RejectAll),
            "",
        ),
        (
            POSTGRES,
            "driver.sslmode=require",
            Some(Severity::RejectAll),
            "",
        ),
        (
            POSTGRES,
            "database.ssl=true",
            Some(Severity::Warning),
            "database.sslmode=verify-full",
        ),
        (
            POSTGRES,
            "plugin.name=wal2json",
            Some(Severity::RejectNew),
            "plugin.name=pgoutput",
        ),
        (
            POSTGRES,
            "slot.drop.on.stop=true",
            Some(Severity::Warning),
            "",
        ),
        (MYSQL, "database.useSSL=true", Some(Severity::Warning), ""),
        (
            MYSQL,
            "driver.connectionTimeZone=UTC",
            None,
            "driver.connectionTimeZone=UTC",
        ),
        (
            MYSQL,
            "snapshot.mode=never",
            Some(Severity::RejectNew),
            "snapshot.mode=no_data",
        ),
    ] {
        let adapted = adapt_config(class, setting);
        let weights: Vec<Severity> = adapted.remarks.iter().map(|remark| remark.weight).collect();
        assert_eq!(
            (weights, adapted.properties),
            (Vec::from_iter(weight), properties(left)),
            "{setting}"
        );
    }
}

#[test]
fn debezium_driver_parameters_are_not_reported_as_renamed() {
    let config = properties(&format!(
        "name=n connector.class={POSTGRES} database.ssl=true table.whitelist=a.b"
    ));
    assert_eq!(
        Vec::from_iter(super::old_names(&database_plugins(), &config).into_values()),
        ["table.whitelist"]
    );
}

#[test]
fn compatibility_check_considers_the_slot_plugin() {
    let found = |more: &str| {
        check_compatibility(
            &worker(""),
            &database_plugins(),
            &properties(&format!("name=n connector.class={POSTGRES} {more}")),
        )
    };
    assert!(
        found("plugin.name=wal2json")
            .errors
            .concat()
            .contains("only a slot of pgoutput")
    );
    assert!(
        found("plugin.name=pgoutput").errors.is_empty()
            && found("plugin.name=pgoutput").differences.is_empty()
    );
}
