//! Tests `kafka-transactions` against a broker.

use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use regex::Regex;
use test_support::broker::Broker;
use test_support::connection::produce_request;
use test_support::records::batch_of;

use super::session;
use crate::broker::transactions::Producer;

/// Returns the commands' transcript, with producer ids, times and durations masked.
async fn transcript(broker: &Broker, lines: &[&str]) -> String {
    let text = session(broker, lines).await;
    let text = Regex::new(r"\b\d{13}\b")
        .expect("a pattern")
        .replace_all(&text, "TIME")
        .into_owned();
    Regex::new(r"TIME\t\d+ *\t")
        .expect("a pattern")
        .replace_all(&text, "TIME\tSPAN\t")
        .into_owned()
}

#[tokio::test]
async fn an_open_transaction_is_shown_and_ended() {
    let broker = Broker::start();
    session(&broker, &["kafka-topics --create --topic t"]).await;
    let mut connection = broker.connect();
    assert_eq!(
        Producer::new(&mut connection, "x", true).send("t", 0, "open"),
        ErrorCode::None
    );

    let listed = transcript(&broker, &["kafka-transactions list"]).await;
    let id = listed
        .lines()
        .nth(2)
        .and_then(|row| row.split('\t').nth(2))
        .expect("a producer id")
        .trim()
        .to_owned();

    let width = "ProducerId".len().max(id.len());
    let header = format!(
        "TransactionalId\tCoordinator\t{:width$}\tTransactionState\t\n",
        "ProducerId"
    );
    assert_eq!(
        listed,
        format!(
            "$ kafka-transactions list\n{header}x              \t1          \t{id:width$}\tOngoing         \t\n"
        )
    );
    assert_eq!(
        transcript(
            &broker,
            &[
                "kafka-transactions list --duration-filter 1h --output json",
                "kafka-transactions find-hanging --topic t --max-transaction-timeout 0",
                "kafka-transactions force-terminate --transactional-id x --dry-run",
                "kafka-transactions force-terminate --transactional-id y",
                "kafka-transactions describe --transactional-id x --topic t",
                "kafka-transactions descrbe --transactional-id x",
                "kafka-transactions abort --topic t --partition 0 --start-offset 900",
                "kafka-transactions abort --topic t --partition 0 --start-offset 0 --dry-run",
                "kafka-transactions forceTerminateTransaction --transactionalId x",
            ]
        )
        .await,
        format!(
            "$ kafka-transactions list --duration-filter 1h --output json\n\
             []\n\
             $ kafka-transactions find-hanging --topic t --max-transaction-timeout 0\n\
             {HANGING}\
             $ kafka-transactions force-terminate --transactional-id x --dry-run\n\
             The transaction of 'x', which is Ongoing, would be ended.\n\
             $ kafka-transactions force-terminate --transactional-id y\n\
             ! kafka-transactions: no transactional id 'y'; run 'kafka-transactions list' to see \
             the existing ids\n\
             exit code 1\n\
             $ kafka-transactions describe --transactional-id x --topic t\n\
             ! kafka-transactions: describe does not take --topic\n\
             ! Try 'kafka-transactions --help' for the options.\n\
             exit code 1\n\
             $ kafka-transactions descrbe --transactional-id x\n\
             ! kafka-transactions: invalid choice: 'descrbe'; did you mean 'describe'?\n\
             ! Try 'kafka-transactions --help' for the options.\n\
             exit code 1\n\
             $ kafka-transactions abort --topic t --partition 0 --start-offset 900\n\
             ! kafka-transactions: Could not find any open transactions starting at offset 900 on \
             partition t-0; open transactions start at 0\n\
             exit code 1\n\
             $ kafka-transactions abort --topic t --partition 0 --start-offset 0 --dry-run\n\
             The transaction of producer {id} in t-0 would be aborted.\n\
             $ kafka-transactions forceTerminateTransaction --transactionalId x\n"
        )
    );

    let mut listed = String::new();
    while !listed.contains("Empty") {
        listed = session(&broker, &["kafka-transactions list"]).await;
    }
}

const HANGING: &str = "Topic\tPartition\tProducerId\tProducerEpoch\tCoordinatorEpoch\tStartOffset\tLastTimestamp\tDuration(min)\t\n";

#[tokio::test]
async fn a_transaction_without_a_coordinator_is_found_and_aborted() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "transaction.partition.verification.enable=false",
    ]);
    session(&broker, &["kafka-topics --create --topic t"]).await;

    let mut connection = broker.connect();
    let builder = BatchBuilder::new(Compression::None)
        .producer(4711, 0, 0)
        .transactional(true);
    let mut request = produce_request("t", 0, batch_of(builder, &["lost"]), -1);
    request.transactional_id = Some("nobody".to_owned());

    let response = connection
        .call(&request, 11)
        .responses
        .remove(0)
        .partition_responses
        .remove(0);
    assert_eq!(ErrorCode::from_code(response.error_code), ErrorCode::None);

    let found = transcript(
        &broker,
        &["kafka-transactions find-hanging --max-transaction-timeout 0"],
    )
    .await;
    assert!(
        found.contains(
            "\nt    \t0        \t4711      \t0            \t-1              \t0          \t"
        ),
        "{found}"
    );
    assert!(
        found.contains(
            "! kafka-transactions: 'abort --topic TOPIC --partition N --start-offset OFFSET' ends \
             one"
        ),
        "{found}"
    );
    assert_eq!(
        transcript(
            &broker,
            &[
                "kafka-transactions abort --topic t --partition 0 --start-offset 0",
                "kafka-transactions find-hanging --broker-id 1 --max-transaction-timeout 0",
                "kafka-transactions describe-producers --topic t --partition 0 --broker-id 1 \
                 --output json",
            ]
        )
        .await
        .replace("\"lastTimestamp\":TIME", "\"lastTimestamp\":0"),
        format!(
            "$ kafka-transactions abort --topic t --partition 0 --start-offset 0\n\
             $ kafka-transactions find-hanging --broker-id 1 --max-transaction-timeout 0\n\
             {HANGING}\
             $ kafka-transactions describe-producers --topic t --partition 0 --broker-id 1 \
             --output json\n\
             [{{\"producerId\":4711,\"producerEpoch\":0,\"coordinatorEpoch\":0,\"lastSequence\":0,\"lastTimestamp\":0,\
             \"transactionStartOffset\":null}}]\n"
        )
    );
}
