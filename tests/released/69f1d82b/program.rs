//! A program written against release 69f1d82b, using what that release added to the library: clones
//! of a producer, stored offsets, rebalances as events, streams of records, lazy connections, token
//! callbacks, slow restarts of connectors, and a test broker that has topics and restarts.
//! Never edit this file to make it compile: that it does is what it tests.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::StreamExt;
use ottla::broker::TemporaryBroker;
use ottla::client::consumer::{ConsumerEvent, RebalanceEvent};
use ottla::client::{ClientConfig, ClientKind, Consumer, Producer, ProducerRecord, TopicPartition};
use ottla::connect::ConnectError;
use tokio::sync::Notify;

const WAIT: Duration = Duration::from_secs(60);

async fn billing(broker: &TemporaryBroker) -> anyhow::Result<Consumer> {
    let config = ClientConfig::builder(ClientKind::Consumer)
        .property("bootstrap.servers", broker.address())
        .property("group.id", "billing")
        .property("auto.offset.reset", "earliest")
        .property("enable.auto.offset.store", "false");
    let consumer = Consumer::new(&config.build()?).await?;
    consumer.subscribe(["orders"])?;
    Ok(consumer)
}

/// Reads three records with three members in turn. Each starts where the previous one has stored.
pub async fn stored_offsets() -> anyhow::Result<()> {
    let mut broker = TemporaryBroker::start_with_topics(&[("auto.create.topics.enable", "false")], &[("orders", 1)])?;
    let partition = TopicPartition::new("orders", 0);

    let producer = Producer::connect(&ClientConfig::with_servers(ClientKind::Producer, broker.address())?).await?;
    for (offset, item) in (0..).zip(["tea", "jam", "lamp"]) {
        let clone = producer.clone();
        let delivery = clone.send(ProducerRecord { topic: "orders", value: Some(item.as_bytes()), ..Default::default() }).await?;
        assert_eq!(delivery.await?.offset, Some(offset));
    }
    drop(producer);

    let first = billing(&broker).await?;
    match first.poll_event(WAIT).await? {
        ConsumerEvent::Rebalance(event) => assert_eq!(event, RebalanceEvent::Assigned(vec![partition.clone()])),
        other => panic!("{other:?}"),
    }
    let ConsumerEvent::Records(records) = first.poll_event(WAIT).await? else { panic!("records follow the assignment") };
    first.store_offset_from_record(&records[0])?;
    first.close(WAIT).await?;
    let error = first.recv().await.expect_err("it is closed");
    assert!(first.is_fatal(&error));

    let address = broker.address().to_owned();
    broker.restart()?;
    assert_eq!(broker.address(), address);

    let second = billing(&broker).await?;
    assert_eq!(second.recv().await?.value, Some("jam".into()));
    second.store_offset(&partition, 2)?;
    second.close(WAIT).await?;

    let third = billing(&broker).await?;
    assert_eq!(third.stream().next().await.expect("a record")?.value, Some("lamp".into()));
    Ok(third.close(WAIT).await?)
}

/// Creates a producer that cannot log in, and sees that its first record asks the callback for a token.
pub async fn lazy_login() -> anyhow::Result<()> {
    let broker = TemporaryBroker::start()?;
    let asked = Arc::new(Notify::new());
    let asking = Arc::clone(&asked);
    let config = ClientConfig::builder(ClientKind::Producer)
        .property("bootstrap.servers", broker.address())
        .property("security.protocol", "SASL_PLAINTEXT")
        .property("sasl.mechanism", "OAUTHBEARER")
        .token_callback(move || {
            asking.notify_one();
            async { Err::<(String, SystemTime), _>("the identity provider is down") }
        });
    let producer = Producer::connect(&config.build()?.with_lazy_connect()).await?;

    tokio::select! {
        biased;
        () = asked.notified() => {}
        sent = producer.send(ProducerRecord { topic: "orders", ..Default::default() }) => {
            let error = sent.expect_err("it has no token");
            assert!(error.to_string().contains("the identity provider is down"), "{error}");
        }
    }
    Ok(())
}

/// Builds the error of a connector that should be restarted only after a long pause.
pub fn slow_restart() {
    let error = ConnectError::failed("the login was refused").with_slow_restart();
    assert!(error.to_string().contains("the login was refused"), "{error}");
}
