# Completions for ottla and for Kafka's tools. Made by `ottla completion`.

# Fails if files belong at the cursor, which fish then completes itself.
function __ottla_ask
    set -lx OTTLA_COMPLETE_LINE (commandline -cp | string collect)
    for __ottla_name in (string match -ar -- '(?<=[$])[A-Za-z_][A-Za-z0-9_]*' $OTTLA_COMPLETE_LINE)
        set -x OTTLA_COMPLETE_VARIABLE_$__ottla_name (string join \x1f -- $$__ottla_name '' | string collect)
    end
    set -g __ottla_offers
    type -q ottla; or return 1
    set -l answer (ottla complete fish </dev/null 2>/dev/null)
    set __ottla_offers $answer[2..-1]
    test "$answer[1]" = folders; and set __ottla_offers (__fish_complete_directories)
    test "$answer[1]" != files
end

# Packages link this file under each name, so fish may read it more than once.
for __ottla_program in ottla kafka-acls kafka-acls.sh kafka-avro-console-consumer kafka-avro-console-consumer.sh kafka-avro-console-producer kafka-avro-console-producer.sh kafka-broker-api-versions kafka-broker-api-versions.sh kafka-client-compatibility kafka-client-compatibility.sh kafka-client-metrics kafka-client-metrics.sh kafka-cluster kafka-cluster.sh kafka-configs kafka-configs.sh connect-distributed connect-distributed.sh connect-internal-topics connect-internal-topics.sh connect-mirror-maker connect-mirror-maker.sh connect-standalone connect-standalone.sh kafka-console-consumer kafka-console-consumer.sh kafka-console-producer kafka-console-producer.sh kafka-console-share-consumer kafka-console-share-consumer.sh kafka-consumer-groups kafka-consumer-groups.sh kafka-consumer-perf-test kafka-consumer-perf-test.sh kafka-delegation-tokens kafka-delegation-tokens.sh kafka-delete-records kafka-delete-records.sh kafka-dump-log kafka-dump-log.sh kafka-e2e-latency kafka-e2e-latency.sh kafka-features kafka-features.sh kafka-get-offsets kafka-get-offsets.sh kafka-groups kafka-groups.sh kafka-json-schema-console-consumer kafka-json-schema-console-consumer.sh kafka-json-schema-console-producer kafka-json-schema-console-producer.sh ksql ksql.sh ksql-server-start ksql-server-start.sh ksql-server-stop ksql-server-stop.sh ksql-test-runner ksql-test-runner.sh kafka-leader-election kafka-leader-election.sh kafka-log-dirs kafka-log-dirs.sh kafka-metadata-quorum kafka-metadata-quorum.sh kafka-metadata-shell kafka-metadata-shell.sh kafka-producer-perf-test kafka-producer-perf-test.sh kafka-protobuf-console-consumer kafka-protobuf-console-consumer.sh kafka-protobuf-console-producer kafka-protobuf-console-producer.sh kafka-reassign-partitions kafka-reassign-partitions.sh kafka-replica-verification kafka-replica-verification.sh kafka-run-class kafka-run-class.sh run-ksql-test run-ksql-test.sh schema-registry-start schema-registry-start.sh schema-registry-stop schema-registry-stop.sh kafka-server-start kafka-server-start.sh kafka-server-stop kafka-server-stop.sh kafka-share-consumer-perf-test kafka-share-consumer-perf-test.sh kafka-share-groups kafka-share-groups.sh kafka-storage kafka-storage.sh kafka-streams-application-reset kafka-streams-application-reset.sh kafka-streams-groups kafka-streams-groups.sh kafka-topics kafka-topics.sh kafka-transactional-message-copier kafka-transactional-message-copier.sh kafka-transactions kafka-transactions.sh kafka-verifiable-consumer kafka-verifiable-consumer.sh kafka-verifiable-producer kafka-verifiable-producer.sh kafka-verifiable-share-consumer kafka-verifiable-share-consumer.sh
    complete -c $__ottla_program -e
    complete -c $__ottla_program -n __ottla_ask -f -a '$__ottla_offers'
end
set -e __ottla_program
