//! Runs tasks without a worker.

use std::sync::Arc;

use ottla_connect_api::{Config, Connector, Context, Offsets, Record, SourceConnector, Value};
use parking_lot::Mutex;

use crate::Datagen;
use crate::config::config_def;

fn config(more: &[(&str, &str)]) -> Config {
    let usual = [("kafka.topic", "t"), ("max.interval", "0")];
    config_def()
        .parse(
            &usual
                .iter()
                .chain(more)
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect(),
        )
        .unwrap()
}

/// Runs a task to its iteration limit. Returns its records, and updates `offsets`.
async fn run(task: u32, iterations: &str, offsets: &mut Offsets) -> Vec<Record> {
    let config = config(&[
        ("quickstart", "ORDERS"),
        ("random.seed", "7"),
        ("iterations", iterations),
    ]);

    let mut task = Datagen
        .start_task(
            &config,
            Context::new("c", Some(task), |_| {}),
            offsets.clone(),
        )
        .await
        .unwrap();

    let batch = task.poll().await.unwrap();
    let end = task.poll().await.unwrap_err().to_string();
    assert!(
        end.contains(&format!(
            "generated the configured {iterations} number of messages"
        )),
        "{end}"
    );
    assert!(task.is_finished());

    offsets.extend(batch.offsets);
    batch.records
}

#[tokio::test]
async fn a_new_task_continues_the_records_of_the_old_one() {
    let whole = run(0, "5", &mut Offsets::default()).await;
    let mut offsets = Offsets::default();
    let parts = [
        run(0, "2", &mut offsets).await,
        run(0, "5", &mut offsets).await,
    ]
    .concat();
    let values =
        |records: &[Record]| Vec::from_iter(records.iter().map(|record| record.value.clone()));
    assert_eq!(values(&parts), values(&whole));
    assert_eq!(
        Vec::from_iter(
            parts
                .iter()
                .map(|record| record.key.value.as_i64().unwrap())
        ),
        [0, 1, 2, 3, 4]
    );

    let headers = Vec::from_iter(
        parts[3]
            .headers
            .iter()
            .map(|header| (header.key.as_str(), header.data.value.as_i64().unwrap())),
    );
    assert_eq!(
        headers,
        [
            ("task.generation", 1),
            ("task.id", 0),
            ("current.iteration", 3)
        ]
    );

    let (partition, offset) = offsets.iter().next().unwrap();
    assert!(
        partition["task.id"] == 0
            && offset["task.generation"] == 2
            && offset["current.iteration"] == 5,
        "{offset:?}"
    );
    assert!(
        Datagen
            .alter_offsets(&config(&[]), &[(partition.clone(), Some(offset.clone()))])
            .await
            .unwrap()
    );
    assert!(
        Datagen
            .alter_offsets(
                &config(&[]),
                &[(partition.clone(), Some(partition.clone()))]
            )
            .await
            .is_err()
    );
    assert_ne!(values(&run(1, "5", &mut offsets).await), values(&whole));
}

#[tokio::test]
async fn loads_a_schema_file_and_warns_of_ignored_keys() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let day = r#"{"type": "int", "logicalType": "date", "arg.properties": {"options": [3]}}"#;
    std::fs::write(
        &file,
        format!(
            r#"{{"type": "record", "name": "R", "fields": [{{"name": "day", "type": {day}}}]}}"#
        ),
    )
    .unwrap();

    let config = config(&[
        ("schema.filename", file.path().to_str().unwrap()),
        ("maxInterval", "10"),
    ]);
    let warnings = Arc::new(Mutex::new(String::new()));
    let told = Arc::clone(&warnings);
    let context = Context::new("c", Some(0), move |warning| told.lock().push_str(warning));
    let batch = Datagen
        .start_task(&config, context, Offsets::default())
        .await
        .unwrap()
        .poll()
        .await
        .unwrap();
    assert_eq!(
        (
            &batch.records[0].key.value,
            batch.records[0].value.value.get("day")
        ),
        (&Value::Null, Some(&Value::Date(3)))
    );

    assert_eq!(
        *warnings.lock(),
        "maxInterval has no effect, as in Confluent's connector; set max.interval."
    );
}

#[tokio::test]
async fn validation_names_the_key_and_quotes_no_file() {
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "\"hunter2\"").unwrap();

    type Case<'a> = (&'a [(&'a str, &'a str)], &'a str, &'a str);

    let cases: [Case<'_>; 7] = [
        (&[], "quickstart", "exactly one of"),
        (
            &[("quickstart", "users"), ("schema.string", "{}")],
            "schema.string",
            "exactly one of",
        ),
        (
            &[("quickstart", "users"), ("schema.keyfield", "id")],
            "schema.keyfield",
            "does not contain the field",
        ),
        (
            &[("schema.string", "\"int\"")],
            "schema.string",
            "must be a record",
        ),
        (
            &[("schema.filename", secret.to_str().unwrap())],
            "schema.filename",
            "holds no Avro schema",
        ),
        (
            &[("schema.filename", folder.path().to_str().unwrap())],
            "schema.filename",
            "not a regular file",
        ),
        (
            &[("schema.filename", "missing.avro")],
            "schema.filename",
            "cannot read missing.avro",
        ),
    ];

    for (properties, key, reason) in cases {
        let problems = Datagen.validate(&config(properties)).await;
        assert!(
            problems[0].key == key
                && problems[0].message.contains(reason)
                && !problems[0].message.contains("hunter2"),
            "{problems:?}"
        );

        // Offline validation reports the same problems, except that it reads no file.
        assert_eq!(
            Datagen.problems(&config(properties)),
            if key == "schema.filename" {
                Vec::new()
            } else {
                problems
            }
        );
    }

    assert_eq!(
        Datagen
            .validate(&config(&[("schema.filename", "users_schema.avro")]))
            .await,
        []
    );
}
