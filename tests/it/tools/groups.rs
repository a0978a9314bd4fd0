//! Tests `kafka-groups` against a broker.

use test_support::broker::Broker;

use super::session;

#[tokio::test]
async fn groups_of_every_type_are_listed_and_chosen() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-groups --list",
                "kafka-topics --create --topic t",
                "kafka-consumer-groups --reset-offsets --group simple --topic t --to-earliest \
                 --execute --quiet",
                "kafka-console-share-consumer --topic t --group sharing --timeout-ms 1500 --quiet",
                "kafka-groups --list",
                "kafka-groups --list --share",
                "kafka-groups --list --consumer --output json",
                "kafka-groups --list --group-type share --protocol consumer",
                "kafka-groups --list --group-type square",
                "kafka-groups --list --consumer --share",
                "kafka-groups --share",
            ]
        )
        .await,
        "$ kafka-groups --list\n\
         GROUP                TYPE                 PROTOCOL            \n\
         $ kafka-topics --create --topic t\n\
         Created topic t.\n\
         $ kafka-consumer-groups --reset-offsets --group simple --topic t --to-earliest --execute --quiet\n\
         \n\
         GROUP           TOPIC           PARTITION  NEW-OFFSET\n\
         simple          t               0          0\n\
         $ kafka-console-share-consumer --topic t --group sharing --timeout-ms 1500 --quiet\n\
         $ kafka-groups --list\n\
         GROUP                TYPE                 PROTOCOL            \n\
         sharing              Share                share                \n\
         simple               Classic                                   \n\
         $ kafka-groups --list --share\n\
         GROUP                TYPE                 PROTOCOL            \n\
         sharing              Share                share                \n\
         $ kafka-groups --list --consumer --output json\n\
         [{\"group\":\"simple\",\"type\":\"Classic\",\"protocol\":\"\",\"state\":\"Empty\"}]\n\
         $ kafka-groups --list --group-type share --protocol consumer\n\
         GROUP                TYPE                 PROTOCOL            \n\
         $ kafka-groups --list --group-type square\n\
         ! kafka-groups: --group-type takes classic, consumer, share or streams, not 'square'\n\
         ! Try 'kafka-groups --help' for the options.\n\
         exit code 1\n\
         $ kafka-groups --list --consumer --share\n\
         ! kafka-groups: --consumer and --share cannot be used together\n\
         ! Try 'kafka-groups --help' for the options.\n\
         exit code 1\n\
         $ kafka-groups --share\n\
         ! kafka-groups: Command must include exactly one action: --list.\n\
         ! Try 'kafka-groups --help' for the options.\n\
         exit code 1\n"
    );
}
