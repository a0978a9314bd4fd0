//! `ottla connect dead-letters`: counts the dead letters of a sink by their causes.

use std::collections::BTreeMap;

use ottla_cli::connect::Connection;
use ottla_cli::exit::{Exit, excerpt};
use ottla_cli::output::{self, Format, MISSING, print_json};
use ottla_cli::session::Session;
use ottla_client_core::ConsumerRecord;
use ottla_wire::common::escape::shell_word;
use serde_json::{Value, json};

use super::queue::{HEADERS_KEY, Queue, header, is_pointer_only};
use crate::client::Client;
use crate::detail_table::DetailTable;
use crate::status::root_cause;

/// Further causes are merged, to bound memory use when error messages include record data.
const MAX_CAUSES: usize = 1000;

/// Dead letters grouped by cause. The details come from the last one read.
pub struct Cause {
    pub count: u64,
    pub stage: String,
    pub message: String,
    pub partition: i32,
    pub offset: i64,
    /// The earliest and the latest timestamp.
    pub times: (i64, i64),
}

/// Returns a message without its numbers, which are mostly offsets, positions and values.
fn without_numbers(message: &str) -> String {
    excerpt(
        message
            .split(|letter: char| letter.is_ascii_digit())
            .collect::<String>(),
    )
}

/// Returns the root cause from a dead letter's headers, or why it is unknown, in at most 1000
/// characters.
fn error_message(record: &ConsumerRecord) -> String {
    // Java's own message often only says that a converter has failed.
    let inner = header(record, "exception.stacktrace")
        .filter(|trace| trace.contains("\nCaused by: "))
        .map(|trace| root_cause(&trace));
    let own = || {
        header(record, "exception.message")
            .or_else(|| header(record, "exception.class.name"))
            .map(|text| root_cause(&text))
    };
    let unknown = || match is_pointer_only(record) {
        true => "unknown, because the queue's max.message.bytes left no room for it".to_owned(),
        false => format!("unknown, because {HEADERS_KEY} was not true"),
    };
    inner
        .or_else(own)
        .unwrap_or_else(unknown)
        .chars()
        .take(1000)
        .collect()
}

pub(crate) async fn list(
    session: &mut Session,
    connection: &Connection,
    client: &Client,
    connector: &str,
    includes_resent: bool,
) -> anyhow::Result<Exit> {
    let mut queue = Queue::open(session, connection, client, connector).await?;
    let causes = count_by_cause(&mut queue, !includes_resent).await?;
    print(session, &queue, &causes)?;
    Ok(Exit::SUCCESS)
}

/// Returns the causes, the most frequent first.
pub async fn count_by_cause(queue: &mut Queue, skips_resent: bool) -> anyhow::Result<Vec<Cause>> {
    queue.rewind(skips_resent).await?;
    let mut causes: BTreeMap<(String, String), Cause> = BTreeMap::new();
    while let Some(records) = queue.next().await? {
        for record in &records {
            let mut stage = header(record, "stage")
                .map_or_else(|| MISSING.to_owned(), |stage| excerpt(&*stage));
            let mut message = error_message(record);
            let mut key = (stage.clone(), without_numbers(&message));
            // Further causes are counted together under an empty key.
            if causes.len() >= MAX_CAUSES && !causes.contains_key(&key) {
                key = Default::default();
                stage = MISSING.to_owned();
                message = format!("other causes, such as: {message}");
            }

            let count = causes.get(&key).map_or(0, |cause| cause.count) + 1;
            let (first, last) = causes
                .get(&key)
                .map_or((i64::MAX, i64::MIN), |cause| cause.times);
            let times = (first.min(record.timestamp), last.max(record.timestamp));

            causes.insert(
                key,
                Cause {
                    count,
                    stage,
                    message,
                    partition: record.partition,
                    offset: record.offset,
                    times,
                },
            );
        }
    }

    let mut causes: Vec<Cause> = causes.into_values().collect();
    causes.sort_by_key(|cause| std::cmp::Reverse(cause.count));
    Ok(causes)
}

fn print(session: &mut Session, queue: &Queue, causes: &[Cause]) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        let row = |cause: &Cause| {
            let last =
                json!({"topic": queue.topic, "partition": cause.partition, "offset": cause.offset});
            json!({
                "count": cause.count,
                "stage": Some(&cause.stage).filter(|stage| *stage != MISSING),
                "cause": cause.message,
                "last": last,
            })
        };
        return print_json(session, &causes.iter().map(row).collect::<Value>());
    }

    let Some(first) = causes.first() else {
        session.warn(format_args!(
            "no pending dead letters for '{}' in {}",
            queue.connector, queue.topic
        ));
        return Ok(());
    };

    let mut table = DetailTable::new(
        session,
        &[
            output::number("COUNT"),
            output::text("STAGE"),
            output::text("LAST AT"),
        ],
        "CAUSE",
    );

    for cause in causes {
        let place = format!("{}:{}", cause.partition, cause.offset);
        table.row(
            vec![
                cause.count.into(),
                cause.stage.as_str().into(),
                place.into(),
            ],
            Some(cause.message.clone()),
        );
    }

    table.print(session)?;
    if session.format() == Format::Table && !session.quiet() {
        std::io::Write::flush(&mut session.out)?;
        let topic = shell_word(&queue.topic);
        let Cause {
            partition, offset, ..
        } = first;
        let connection = session.connection_flags();
        session.warn(format_args!(
            "to see one: ottla consume {topic} --partition {partition} --offset {offset} \
             --max-messages 1{connection}"
        ));
    }

    Ok(())
}
