# Completions for ottla and for Kafka's tools. Made by `ottla completion`.

_ottla_ask() (
    _ottla_rest=${COMP_LINE:0:COMP_POINT}
    if ((BASH_VERSINFO[0] > 3)) && [[ -n $1 && -n ${BASH_ALIASES[$1]-} ]]; then
        _ottla_rest=${BASH_ALIASES[$1]}${_ottla_rest#*"$1"}
    fi
    export OTTLA_COMPLETE_LINE=$_ottla_rest OTTLA_COMPLETE_WORD=$2 OTTLA_COMPLETE_TYPE=${COMP_TYPE-}
    _ottla_pattern='[$][{]?([A-Za-z_][A-Za-z0-9_]*)(.*)' IFS=$'\x1f'
    while [[ $_ottla_rest =~ $_ottla_pattern ]]; do
        _ottla_items="${BASH_REMATCH[1]}[*]" _ottla_rest=${BASH_REMATCH[2]}
        export "OTTLA_COMPLETE_VARIABLE_${BASH_REMATCH[1]}=${!_ottla_items-}"
    done
    ottla complete bash
) </dev/null 2>/dev/null

_ottla() {
    local _ottla_kind _ottla_offer
    COMPREPLY=()
    {
        read -r _ottla_kind
        while IFS= read -r _ottla_offer; do COMPREPLY+=("$_ottla_offer"); done
    } <<<"$(_ottla_ask "$1" "$2")"
    case $_ottla_kind in
        open) compopt -o nospace 2>/dev/null ;;
        folders) compopt -o dirnames 2>/dev/null || _ottla_paths -d "$2" ;;
        files) compopt -o default 2>/dev/null || _ottla_paths -f "$2" ;;
    esac
    return 0
}

# Bash 3.2 cannot hand over to its own completion of paths.
_ottla_paths() {
    local name
    while IFS= read -r name; do
        [[ -n $name ]] && COMPREPLY+=("$(printf %q "$name")")
    done <<<"$(compgen "$1" -- "$2")"
}

complete -F _ottla ottla kafka-acls kafka-acls.sh kafka-avro-console-consumer kafka-avro-console-consumer.sh kafka-avro-console-producer kafka-avro-console-producer.sh kafka-broker-api-versions kafka-broker-api-versions.sh kafka-client-compatibility kafka-client-compatibility.sh kafka-client-metrics kafka-client-metrics.sh kafka-cluster kafka-cluster.sh kafka-configs kafka-configs.sh connect-distributed connect-distributed.sh connect-internal-topics connect-internal-topics.sh connect-mirror-maker connect-mirror-maker.sh connect-standalone connect-standalone.sh kafka-console-consumer kafka-console-consumer.sh kafka-console-producer kafka-console-producer.sh kafka-console-share-consumer kafka-console-share-consumer.sh kafka-consumer-groups kafka-consumer-groups.sh kafka-consumer-perf-test kafka-consumer-perf-test.sh kafka-delegation-tokens kafka-delegation-tokens.sh kafka-delete-records kafka-delete-records.sh kafka-dump-log kafka-dump-log.sh kafka-e2e-latency kafka-e2e-latency.sh kafka-features kafka-features.sh kafka-get-offsets kafka-get-offsets.sh kafka-groups kafka-groups.sh kafka-json-schema-console-consumer kafka-json-schema-console-consumer.sh kafka-json-schema-console-producer kafka-json-schema-console-producer.sh ksql ksql.sh ksql-server-start ksql-server-start.sh ksql-server-stop ksql-server-stop.sh ksql-test-runner ksql-test-runner.sh kafka-leader-election kafka-leader-election.sh kafka-log-dirs kafka-log-dirs.sh kafka-metadata-quorum kafka-metadata-quorum.sh kafka-metadata-shell kafka-metadata-shell.sh kafka-producer-perf-test kafka-producer-perf-test.sh kafka-protobuf-console-consumer kafka-protobuf-console-consumer.sh kafka-protobuf-console-producer kafka-protobuf-console-producer.sh kafka-reassign-partitions kafka-reassign-partitions.sh kafka-replica-verification kafka-replica-verification.sh kafka-run-class kafka-run-class.sh run-ksql-test run-ksql-test.sh schema-registry-start schema-registry-start.sh schema-registry-stop schema-registry-stop.sh kafka-server-start kafka-server-start.sh kafka-server-stop kafka-server-stop.sh kafka-share-consumer-perf-test kafka-share-consumer-perf-test.sh kafka-share-groups kafka-share-groups.sh kafka-storage kafka-storage.sh kafka-streams-application-reset kafka-streams-application-reset.sh kafka-streams-groups kafka-streams-groups.sh kafka-topics kafka-topics.sh kafka-transactional-message-copier kafka-transactional-message-copier.sh kafka-transactions kafka-transactions.sh kafka-verifiable-consumer kafka-verifiable-consumer.sh kafka-verifiable-producer kafka-verifiable-producer.sh kafka-verifiable-share-consumer kafka-verifiable-share-consumer.sh
