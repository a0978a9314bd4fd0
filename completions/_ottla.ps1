# Completions for ottla and for Kafka's tools. Made by `ottla completion`.

Register-ArgumentCompleter -Native -CommandName 'ottla kafka-acls kafka-acls.sh kafka-avro-console-consumer kafka-avro-console-consumer.sh kafka-avro-console-producer kafka-avro-console-producer.sh kafka-broker-api-versions kafka-broker-api-versions.sh kafka-client-compatibility kafka-client-compatibility.sh kafka-client-metrics kafka-client-metrics.sh kafka-cluster kafka-cluster.sh kafka-configs kafka-configs.sh connect-distributed connect-distributed.sh connect-internal-topics connect-internal-topics.sh connect-mirror-maker connect-mirror-maker.sh connect-standalone connect-standalone.sh kafka-console-consumer kafka-console-consumer.sh kafka-console-producer kafka-console-producer.sh kafka-console-share-consumer kafka-console-share-consumer.sh kafka-consumer-groups kafka-consumer-groups.sh kafka-consumer-perf-test kafka-consumer-perf-test.sh kafka-delegation-tokens kafka-delegation-tokens.sh kafka-delete-records kafka-delete-records.sh kafka-dump-log kafka-dump-log.sh kafka-e2e-latency kafka-e2e-latency.sh kafka-features kafka-features.sh kafka-get-offsets kafka-get-offsets.sh kafka-groups kafka-groups.sh kafka-json-schema-console-consumer kafka-json-schema-console-consumer.sh kafka-json-schema-console-producer kafka-json-schema-console-producer.sh ksql ksql.sh ksql-server-start ksql-server-start.sh ksql-server-stop ksql-server-stop.sh ksql-test-runner ksql-test-runner.sh kafka-leader-election kafka-leader-election.sh kafka-log-dirs kafka-log-dirs.sh kafka-metadata-quorum kafka-metadata-quorum.sh kafka-metadata-shell kafka-metadata-shell.sh kafka-producer-perf-test kafka-producer-perf-test.sh kafka-protobuf-console-consumer kafka-protobuf-console-consumer.sh kafka-protobuf-console-producer kafka-protobuf-console-producer.sh kafka-reassign-partitions kafka-reassign-partitions.sh kafka-replica-verification kafka-replica-verification.sh kafka-run-class kafka-run-class.sh run-ksql-test run-ksql-test.sh schema-registry-start schema-registry-start.sh schema-registry-stop schema-registry-stop.sh kafka-server-start kafka-server-start.sh kafka-server-stop kafka-server-stop.sh kafka-share-consumer-perf-test kafka-share-consumer-perf-test.sh kafka-share-groups kafka-share-groups.sh kafka-storage kafka-storage.sh kafka-streams-application-reset kafka-streams-application-reset.sh kafka-streams-groups kafka-streams-groups.sh kafka-topics kafka-topics.sh kafka-transactional-message-copier kafka-transactional-message-copier.sh kafka-transactions kafka-transactions.sh kafka-verifiable-consumer kafka-verifiable-consumer.sh kafka-verifiable-producer kafka-verifiable-producer.sh kafka-verifiable-share-consumer kafka-verifiable-share-consumer.sh'.Split(' ') -ScriptBlock {
    param($ottlaWord, $ottlaCommand, $ottlaCursor)
    $ottlaLength = $ottlaCursor - $ottlaCommand.Extent.StartOffset
    try {
        $env:OTTLA_COMPLETE_LINE = $ottlaCommand.Extent.Text.PadRight($ottlaLength).Substring(0, $ottlaLength)
        $env:OTTLA_COMPLETE_WORD = $ottlaWord
        foreach ($ottlaMatch in [regex]::Matches($env:OTTLA_COMPLETE_LINE, '(?<=\$\{?)[A-Za-z_][A-Za-z0-9_]*')) {
            $ottlaItems = @(Get-Variable -Name $ottlaMatch.Value -ValueOnly -ErrorAction Ignore | ForEach-Object { $_ })
            [Environment]::SetEnvironmentVariable("OTTLA_COMPLETE_VARIABLE_$ottlaMatch", $ottlaItems -join [char]0x1f)
        }
        $ottlaAnswer = @(ottla complete powershell 2>$null)
    } finally {
        Remove-Item env:OTTLA_COMPLETE_*
    }
    # Without a result, PowerShell completes files itself.
    foreach ($ottlaOffer in $ottlaAnswer | Select-Object -Skip 1) {
        $text, $label, $help = $ottlaOffer.Split("`t")
        # Any client may choose a name, so one that PowerShell could read as code is quoted.
        if ($text -cnotmatch '^(--[a-z0-9.-]+=?|--[a-z0-9-]+=[A-Za-z0-9_.-]+|[A-Za-z_][A-Za-z0-9_.:=/-]*|0|[1-9][0-9]*)$') {
            $text = "'" + [System.Management.Automation.Language.CodeGeneration]::EscapeSingleQuotedStringContent($text) + "'"
        }
        [System.Management.Automation.CompletionResult]::new($text, $label, 'ParameterValue', $(if ($help) { $help } else { $label }))
    }
}
