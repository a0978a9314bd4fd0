//! What the five APIs of the share coordinator have in common.

/// Builds a response from one call for each partition of a request. The calls run concurrently,
/// and each returns its partition's result or an error. As in Kafka, a request without a group or
/// with a topic without partitions gets an empty response.
///
/// It is a macro because every API has its own generated types, which have the same fields.
macro_rules! for_each_partition {
    (
        $request:ident => $response:ident, $topic_result:ident, $partition_result:ident,
        |$key:ident, $item:ident| $call:expr
    ) => {{
        use ottla_coordinator::share::SharePartitionKey;
        use ottla_server_common::concurrent::run_concurrently;

        let group_id = &$request.group_id;
        let has_empty_topic = $request
            .topics
            .iter()
            .any(|topic| topic.partitions.is_empty());
        if group_id.is_empty() || has_empty_topic {
            return $response::default();
        }

        let results = run_concurrently($request.topics, |topic| async move {
            let topic_id = topic.topic_id;
            let partitions = run_concurrently(topic.partitions, |$item| async move {
                let partition = $item.partition;
                let $key = SharePartitionKey {
                    group_id: group_id.clone(),
                    topic_id,
                    partition,
                };

                let result = $call.unwrap_or_else(|error| $partition_result {
                    error_code: error.code.code(),
                    error_message: Some(error.message),
                    ..Default::default()
                });
                $partition_result {
                    partition,
                    ..result
                }
            });

            $topic_result {
                topic_id,
                partitions: partitions.await,
                ..Default::default()
            }
        });

        $response {
            results: results.await,
            ..Default::default()
        }
    }};
}
pub(super) use for_each_partition;
