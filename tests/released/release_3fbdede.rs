//! Tests that the data directory of release 3fbdede still loads.
//!
//! It was written by `ottla serve --data DIRECTORY --override offsets.topic.num.partitions=4
//! --override transaction.state.log.num.partitions=2`, which was then stopped by SIGTERM.

use ottla_client_core::admin::{ConfigResource, ConfigResourceType};
use test_support::broker::Broker;
use test_support::wait::TIMEOUT;

use super::client::{
    CODECS, Client, assert_committed, assert_config, assert_has_quota, assert_is_numbered,
};
use super::{OPENINGS, copy_of};

async fn assert_has_records(client: &Client) {
    assert_eq!(
        client.topics().await,
        [
            "codec-gzip",
            "codec-lz4",
            "codec-none",
            "codec-snappy",
            "codec-zstd",
            "compacted",
            "transactions"
        ]
    );

    for codec in CODECS {
        for partition in 0..2 {
            let records = client.records(&format!("codec-{codec}"), partition).await;

            // Seven records were deleted.
            let first = if (codec, partition) == ("none", 1) {
                7
            } else {
                0
            };
            assert!(
                records.iter().map(|it| it.offset).eq(first..50),
                "{codec}: {records:?}"
            );
            for record in records {
                assert_is_numbered(&record, 2 * record.offset + i64::from(partition), codec);
            }
        }
    }

    // The second of three transactions was aborted.
    assert_eq!(
        client.lines("transactions").await,
        ["0 number=one", "4 number=three"]
    );
    assert_eq!(
        client.lines("compacted").await.last().expect("a record"),
        "4 number=three"
    );
    for added_partition in 1..3 {
        assert!(
            client
                .records("compacted", added_partition)
                .await
                .is_empty()
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_3fbdede_opens_whole() {
    let (_keep, directory) = copy_of("3fbdede/directory");
    for _ in 0..OPENINGS {
        let broker = Broker::start_in(&directory);
        let client = Client::of(&broker);
        assert_has_records(&client).await;

        let admin = client.admin().await;
        for group in ["readers", "new readers"] {
            assert_committed(&admin, group, "codec-none", &[20, 21]).await;
        }

        let all_brokers = ConfigResource::new(ConfigResourceType::Broker, "");
        assert_config(&admin, all_brokers, "log.cleaner.threads", "2").await;
        assert_config(
            &admin,
            ConfigResource::topic("codec-gzip"),
            "max.message.bytes",
            "123456",
        )
        .await;
        assert_has_quota(&admin).await;

        client
            .payments()
            .await
            .close(TIMEOUT)
            .await
            .expect("closed");
        assert_eq!(broker.terminate(), Some(0));
    }
}
