//! Tests `kafka-features` against a broker.

use test_support::broker::Broker;

use super::session;

#[tokio::test]
async fn feature_levels_are_described_and_changed() {
    let broker = Broker::start();
    let transcript = session(
        &broker,
        &[
            "kafka-features upgrade --feature group.version=1 --dry-run",
            "kafka-features upgrade --feature metadata.version=4.3 --dry-run",
            "kafka-features disable --feature share.version",
            "kafka-features upgrade --feature share.version=1 --output json",
            "kafka-features upgrade --feature grop.version=1",
            "kafka-features upgrade",
            "kafka-features upgrade --release-version 4.3 --feature group.version=1",
            "kafka-features version-mapping --release-version 3.3",
            "kafka-features feature-dependencies --feature eligible.leader.replicas.version=1 \
             --feature group.version=9",
        ],
    )
    .await;

    assert_eq!(
        transcript,
        "$ kafka-features upgrade --feature group.version=1 --dry-run\n\
         group.version can be upgraded to 1.\n\
         $ kafka-features upgrade --feature metadata.version=4.3 --dry-run\n\
         metadata.version can be upgraded to 30.\n\
         $ kafka-features disable --feature share.version\n\
         share.version was disabled.\n\
         $ kafka-features upgrade --feature share.version=1 --output json\n\
         [{\"feature\":\"share.version\",\"change\":\"upgraded\",\"level\":1,\"dryRun\":false}]\n\
         $ kafka-features upgrade --feature grop.version=1\n\
         ! kafka-features: Could not upgrade grop.version to 1. The update failed for all features since the following feature had an error: \
         Invalid update version 1 for feature grop.version. Local controller 1 does not support this feature; did you mean group.version?\n\
         exit code 1\n\
         $ kafka-features upgrade\n\
         ! kafka-features: You must specify at least one feature to upgrade\n\
         exit code 1\n\
         $ kafka-features upgrade --release-version 4.3 --feature group.version=1\n\
         ! kafka-features: Can not specify `release-version` with other feature flags.\n\
         exit code 1\n\
         $ kafka-features version-mapping --release-version 3.3\n\
         metadata.version=7 (3.3)\n\
         kraft.version=0\n\
         transaction.version=0\n\
         group.version=0\n\
         eligible.leader.replicas.version=0\n\
         share.version=0\n\
         streams.version=0\n\
         $ kafka-features feature-dependencies --feature eligible.leader.replicas.version=1 --feature group.version=9\n\
         eligible.leader.replicas.version=1 requires:\n    metadata.version=23 (4.0-IV1)\n\
         ! kafka-features: No feature:group.version with feature level 9\n\
         exit code 1\n"
    );

    let described = session(&broker, &["kafka-features describe"]).await;
    let line = "Feature: metadata.version                          SupportedMinVersion: 3.3-IV3          \
                SupportedMaxVersion: 4.4-IV2          FinalizedVersionLevel: 4.3-IV0          Epoch: ";
    assert!(described.contains(line), "{described}");
}
