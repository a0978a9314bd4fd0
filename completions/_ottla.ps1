# Completions for ottla and for Kafka's tools. Made by `ottla generate`, from the tools' own definitions.

$ottlaPrograms = [ordered]@{
    'acls' = @{
        About = 'List, add and remove access control lists (ACLs)'
        Operand = $null
        Flags = [ordered]@{
            '--add' = @{ Help = 'Add ACLs'; Values = $null }
            '--allow-host' = @{ Help = 'With --allow-principal: from this address only; may be repeated [default: *]'; Values = @() }
            '--allow-principal' = @{ Help = 'Who is allowed, as in User:alice; ''User:*'' is everyone. May be repeated'; Values = @() }
            '--bootstrap-controller' = @{ Help = 'The controllers to connect to first, in place of brokers'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--cluster' = @{ Help = 'The cluster itself'; Values = $null }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--consumer' = @{ Help = 'What a consumer needs: Read and Describe on the topics, Read on the groups'; Values = $null }
            '--delegation-token' = @{ Help = 'A delegation token, or ''*'' for all; may be repeated'; Values = @() }
            '--deny-host' = @{ Help = 'With --deny-principal: from this address only; may be repeated [default: *]'; Values = @() }
            '--deny-principal' = @{ Help = 'Who is denied, which goes before what is allowed; may be repeated'; Values = @() }
            '--dry-run' = @{ Help = 'Only show what --add or --remove would do'; Values = $null }
            '--explain' = @{ Help = 'Say whether --principal may use the resources, why, and which command would allow it'; Values = $null }
            '--force' = @{ Help = 'Remove without asking, as --yes'; Values = $null }
            '--group' = @{ Help = 'A consumer group, or ''*'' for all; may be repeated'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--host' = @{ Help = 'With --explain: the client''s IP address [default: only ACLs for all hosts count]'; Values = @() }
            '--idempotent' = @{ Help = 'With --producer: also IdempotentWrite on the cluster, which brokers before Kafka 2.8 want'; Values = $null }
            '--list' = @{ Help = 'List the ACLs, or those of the resources that are named'; Values = $null }
            '--operation' = @{ Help = 'What is allowed or denied; may be repeated [default: All]'; Values = @('All', 'Read', 'Write', 'Create', 'Delete', 'Alter', 'Describe', 'ClusterAction', 'DescribeConfigs', 'AlterConfigs', 'IdempotentWrite', 'CreateTokens', 'DescribeTokens', 'TwoPhaseCommit') }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--principal' = @{ Help = 'With --list: only ACLs of this principal. With --explain: who asks. May be repeated'; Values = @() }
            '--producer' = @{ Help = 'What a producer needs: Write, Describe and Create on the topics, Write and Describe on transactional ids'; Values = $null }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--remove' = @{ Help = 'Remove ACLs; all of a resource if no principal is named'; Values = $null }
            '--resource-pattern-type' = @{ Help = 'literal, or prefixed for all names that begin so [default: literal]'; Values = @('literal', 'prefixed', 'any', 'match') }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'A topic, or ''*'' for all; may be repeated'; Values = 'topics' }
            '--transactional-id' = @{ Help = 'A transactional id, or ''*'' for all; may be repeated'; Values = @() }
            '--user-principal' = @{ Help = 'A user whose tokens others may create or describe; may be repeated'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'avro-console-consumer' = @{
        About = 'Read Avro records and print them as JSON'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the consumer, which overrides --command-config; may be repeated'; Values = @() }
            '--decode' = @{ Help = 'Whether to print records with a schema id as JSON [default: auto]'; Values = @('auto', 'always', 'never') }
            '--exit-at-end' = @{ Help = 'End after the records that exist at the start'; Values = $null }
            '--filter-header' = @{ Help = 'Only records with such a header; NAME alone takes any value, ! before it means none'; Values = @() }
            '--filter-key' = @{ Help = 'Only records whose key matches somewhere; with ! before it, those whose key does not'; Values = @() }
            '--filter-value' = @{ Help = 'Only records whose value matches, as with --filter-key'; Values = @() }
            '--format' = @{ Help = 'What to print of a record, as with kcat -f: ''%t [%p] %o: %k = %s\n'''; Values = @() }
            '--formatter' = @{ Help = 'What prints the records [default: DefaultMessageFormatter]'; Values = @() }
            '--formatter-config' = @{ Help = 'Properties file for the formatter; --formatter-property overrides it'; Values = 'files' }
            '--formatter-property' = @{ Help = 'A property of the formatter; may be repeated'; Values = 'formatter-properties' }
            '--from' = @{ Help = 'Start at the first record of this time or later'; Values = @() }
            '--from-beginning' = @{ Help = 'Start at the first record instead of after the last; a group that has committed goes on from there'; Values = $null }
            '--group' = @{ Help = 'Read as a member of this consumer group, and commit what was printed'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--include' = @{ Help = 'All topics whose whole name matches, including those created later'; Values = @() }
            '--isolation-level' = @{ Help = 'read_committed leaves out records of open and aborted transactions [default: read_uncommitted]'; Values = @() }
            '--key-deserializer' = @{ Help = 'How to read keys, such as long or string'; Values = @() }
            '--key-message' = @{ Help = 'The Protobuf message of the keys'; Values = @() }
            '--key-schema' = @{ Help = 'The schema of the keys'; Values = 'files' }
            '--max-messages' = @{ Help = 'End after this many records'; Values = @() }
            '--offset' = @{ Help = 'Start --partition at this offset, or at ''earliest'' or ''latest'''; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition' = @{ Help = 'Only this partition of the topic'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--schema-path' = @{ Help = 'A folder with files that a schema imports; may be repeated'; Values = 'files' }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--skip-message-on-error' = @{ Help = 'Go on after a record that cannot be printed'; Values = $null }
            '--tail' = @{ Help = 'Start with the last N records'; Values = @() }
            '--timeout-ms' = @{ Help = 'End when no record has come for this long'; Values = @() }
            '--to' = @{ Help = 'Print only records before this time, then end'; Values = @() }
            '--topic' = @{ Help = 'The topic'; Values = 'topics' }
            '--value-deserializer' = @{ Help = 'How to read values, such as long or string'; Values = @() }
            '--value-message' = @{ Help = 'The Protobuf message of the values [default: the first]'; Values = @() }
            '--value-schema' = @{ Help = 'The schema of the values: an .avsc, .proto or .json file'; Values = 'files' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'avro-console-producer' = @{
        About = 'Send lines of JSON as Avro records'
        Operand = $null
        Flags = [ordered]@{
            '--bare' = @{ Help = 'Write no schema id, even if a registry is known'; Values = $null }
            '--batch-size' = @{ Help = 'How many bytes of a partition''s records to send together at most (batch.size)'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the producer, which overrides --command-config; may be repeated'; Values = @() }
            '--compression-codec' = @{ Help = 'none, gzip, snappy, lz4 or zstd; gzip if left out (compression.type)'; Values = @('none', 'gzip', 'snappy', 'lz4', 'zstd') }
            '--format' = @{ Help = 'How a line holds a record, as with kcat -f: ''%k:%s'''; Values = @() }
            '--header' = @{ Help = 'A header added to every record; may be repeated'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--input' = @{ Help = 'What standard input holds [default: lines]'; Values = @('lines', 'json') }
            '--key' = @{ Help = 'The key of every record'; Values = @() }
            '--key-message' = @{ Help = 'The Protobuf message of the keys'; Values = @() }
            '--key-schema' = @{ Help = 'The schema of the keys'; Values = 'files' }
            '--key-schema-id' = @{ Help = 'The id of the keys'' schema'; Values = @() }
            '--key-schema-version' = @{ Help = 'The version of the keys'' subject'; Values = @() }
            '--key-subject' = @{ Help = 'The subject of the keys'' schema'; Values = @() }
            '--max-block-ms' = @{ Help = 'How long to wait for metadata or for room in the buffer (max.block.ms)'; Values = @() }
            '--max-memory-bytes' = @{ Help = 'How many bytes of unsent records to buffer at most (buffer.memory)'; Values = @() }
            '--message-send-max-retries' = @{ Help = 'How often a failed request is sent again (retries)'; Values = @() }
            '--metadata-expiry-ms' = @{ Help = 'How often to refresh metadata even when nothing has changed (metadata.max.age.ms)'; Values = @() }
            '--no-register' = @{ Help = 'Fail if the registry does not have the schema file yet [default: register it]'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition' = @{ Help = 'The partition of every record [default: by key, else spread]'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reader-config' = @{ Help = 'Properties file for the line reader; --reader-property overrides it'; Values = 'files' }
            '--reader-property' = @{ Help = 'How a line becomes a record, such as parse.key=true; may be repeated'; Values = 'reader-properties' }
            '--repartition' = @{ Help = 'With --input json: choose partitions by key, in place of the records'' own'; Values = $null }
            '--request-required-acks' = @{ Help = 'Which replicas must have a record before it counts as sent: all, 1 (the leader) or 0 (acks)'; Values = @('all', '1') }
            '--request-timeout-ms' = @{ Help = 'How long to wait for an answer (request.timeout.ms)'; Values = @() }
            '--retry-backoff-ms' = @{ Help = 'How long to wait before that (retry.backoff.ms)'; Values = @() }
            '--schema-path' = @{ Help = 'A folder with files that a schema imports; may be repeated'; Values = 'files' }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--socket-buffer-size' = @{ Help = 'The send buffer of the sockets (send.buffer.bytes)'; Values = @() }
            '--sync' = @{ Help = 'Send one record at a time and wait for each'; Values = $null }
            '--timeout' = @{ Help = 'How long a record waits for others, to be sent together (linger.ms)'; Values = @() }
            '--timestamp' = @{ Help = 'The timestamp of every record: milliseconds since 1970, a date and time, -2h [default: now]'; Values = @() }
            '--tombstone' = @{ Help = 'Delete keys: each line is a key, sent with a null value (with --key: only that one, without input)'; Values = $null }
            '--topic' = @{ Help = 'The topic to send to (with --input json: in place of the records'' own)'; Values = 'topics' }
            '--value-message' = @{ Help = 'The Protobuf message of the values [default: the first]'; Values = @() }
            '--value-schema' = @{ Help = 'The schema of the values: an .avsc, .proto or .json file'; Values = 'files' }
            '--value-schema-id' = @{ Help = 'The id of the values'' schema; with --value-schema it needs no registry'; Values = @() }
            '--value-schema-version' = @{ Help = 'The version of that subject [default: latest]'; Values = @() }
            '--value-subject' = @{ Help = 'The subject of the values'' schema [default: TOPIC-value]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'broker-api-versions' = @{
        About = 'Show which requests the brokers take, and at which versions'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'certificates' = @{
        About = 'Make certificates, passwords and config files for a secured cluster'
        Operand = 'files'
        Flags = [ordered]@{
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--days' = @{ Help = 'How long the certificates of nodes and users are valid [default: 730]'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--host' = @{ Help = 'A name or IP address of a node, besides localhost and this machine''s name; may be repeated'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--revoke' = @{ Help = 'Revoke all certificates of this user, and remove the user; with --user NAME, make new ones; may be repeated'; Values = @() }
            '--timeout' = @{ Help = 'Changes nothing here, because this tool waits for no cluster'; Values = @() }
            '--user' = @{ Help = 'A user who gets a password and a certificate, besides admin; may be repeated'; Values = 'users' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'check' = @{
        About = 'Look through data directories and say what is wrong in them'
        Operand = 'files'
        Flags = [ordered]@{
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--config' = @{ Help = 'Say whether the node with this server.properties can change from Apache Kafka to ottla; it may be running'; Values = 'files' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--override' = @{ Help = 'With --config: a property that goes before the file''s; may be repeated'; Values = @() }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--repair' = @{ Help = 'Do what recovery does after a crash to every log that needs it; the broker must not be running'; Values = $null }
            '--restore' = @{ Help = 'Put committed records that a follower has cut back into their log; the broker must not be running'; Values = 'files' }
            '--timeout' = @{ Help = 'Changes nothing here, because this tool waits for no cluster'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'client-compatibility' = @{
        About = 'Try what clients do with a cluster, and say whether all works as expected'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--cluster-id-supported' = @{ Help = 'Has the cluster an id?'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--create-topics-supported' = @{ Help = 'Can topics be created?'; Values = @() }
            '--describe-acls-supported' = @{ Help = 'Can access control entries be listed?'; Values = @() }
            '--describe-configs-supported' = @{ Help = 'Can configs be described?'; Values = @() }
            '--expect-record-too-large-exception' = @{ Help = 'Is a record too large that is larger than a fetch? Only before Kafka 0.10.1 [default: false]'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--idempotent-producer-supported' = @{ Help = 'Can a producer be idempotent?'; Values = @() }
            '--num-cluster-nodes' = @{ Help = 'Wait until there are so many brokers, and fail if there are more'; Values = @() }
            '--offsets-for-times-supported' = @{ Help = 'Can offsets be looked up by time?'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'A new topic to send two records to; it is created if the brokers allow that'; Values = 'topics' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'client-metrics' = @{
        About = 'Subscribe to the metrics of clients, and show the subscriptions'
        Operand = $null
        Flags = [ordered]@{
            '--alter' = @{ Help = 'Create a subscription, or change it'; Values = $null }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--delete' = @{ Help = 'Delete a subscription'; Values = $null }
            '--describe' = @{ Help = 'Show one subscription, or all'; Values = $null }
            '--dry-run' = @{ Help = 'Check with the cluster what --alter or --delete would do, and change nothing'; Values = $null }
            '--generate-name' = @{ Help = 'With --alter: create one under a new id'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--interval' = @{ Help = 'How often clients push, in milliseconds or as in 30s; empty for the default'; Values = @() }
            '--list' = @{ Help = 'List the subscriptions'; Values = $null }
            '--match' = @{ Help = 'Only the clients that match'; Values = @() }
            '--metrics' = @{ Help = 'The beginnings of the metrics'' names, such as org.apache.kafka.producer.'; Values = @() }
            '--name' = @{ Help = 'The subscription'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'cluster' = @{
        About = 'Show a cluster''s id and nodes; add, drain or remove a broker'
        Operand = @('cluster-id', 'unregister', 'list-endpoints', 'add-broker', 'drain', 'decommission')
        Flags = [ordered]@{
            '--bootstrap-controller' = @{ Help = 'The controllers to connect to first, in place of brokers'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--disable-rack-aware' = @{ Help = 'Do not look at the brokers'' racks'; Values = $null }
            '--dry-run' = @{ Help = 'Show what would be done, and do nothing'; Values = $null }
            '--force' = @{ Help = 'Also a broker that holds a last replica (unregister)'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--id' = @{ Help = 'The broker (-i); add-broker, drain and decommission take several, as in 4,5'; Values = @() }
            '--include-fenced-brokers' = @{ Help = 'Also brokers that are registered but do not serve (list-endpoints)'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--throttle' = @{ Help = 'The most bytes a second that each broker copies, such as 50m [default: no limit]'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'completion' = @{
        About = 'Print the script that completes commands in a shell'
        Operand = @('bash', 'zsh', 'fish', 'powershell')
        Flags = [ordered]@{
        }
    }
    'configs' = @{
        About = 'Show and change the configs of topics, brokers, groups and clients, quotas and SCRAM users'
        Operand = $null
        Flags = [ordered]@{
            '--add-config' = @{ Help = 'The configs to set; brackets around a value with commas'; Values = 'new-configs' }
            '--add-config-file' = @{ Help = 'A properties file with configs to set'; Values = 'files' }
            '--all' = @{ Help = 'Show every config, also those that nobody set'; Values = $null }
            '--alter' = @{ Help = 'Set configs, or go back to their defaults'; Values = $null }
            '--append-config' = @{ Help = 'Add values to configs that are lists'; Values = 'new-configs' }
            '--bootstrap-controller' = @{ Help = 'The controllers to connect to first, in place of brokers'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--broker' = @{ Help = 'A broker'; Values = 'brokers' }
            '--broker-defaults' = @{ Help = 'The defaults of all brokers'; Values = $null }
            '--broker-logger' = @{ Help = 'The loggers of a broker, whose configs are levels such as DEBUG'; Values = 'brokers' }
            '--client' = @{ Help = 'The quotas of a client id'; Values = @() }
            '--client-defaults' = @{ Help = 'The defaults of all client ids'; Values = $null }
            '--client-metrics' = @{ Help = 'A subscription to metrics of clients'; Values = 'client-metrics' }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--delete-config' = @{ Help = 'The configs to take back'; Values = 'configs' }
            '--describe' = @{ Help = 'Show the configs that were set on an entity, or on all of a type'; Values = $null }
            '--dry-run' = @{ Help = 'Check the change with the cluster and show it, but change nothing'; Values = $null }
            '--entity-default' = @{ Help = 'The defaults of the type before it'; Values = $null }
            '--entity-name' = @{ Help = 'The entity of the type before it'; Values = 'entities' }
            '--entity-type' = @{ Help = 'What --entity-name names'; Values = @() }
            '--group' = @{ Help = 'A consumer, share or streams group'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--ip' = @{ Help = 'The quotas of an address that clients connect from'; Values = @() }
            '--ip-defaults' = @{ Help = 'The defaults of all addresses'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--password-file' = @{ Help = 'A file with nothing but the password of the SCRAM credentials to set'; Values = 'files' }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--subtract-config' = @{ Help = 'Take values out of configs that are lists'; Values = 'new-configs' }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'A topic; this flag and the next may be repeated'; Values = 'topics' }
            '--user' = @{ Help = 'A user: quotas and SCRAM credentials; with --client the quotas of both together'; Values = 'users' }
            '--user-defaults' = @{ Help = 'The defaults of all users'; Values = $null }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'console-consumer' = @{
        About = 'Read records of topics and print them'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the consumer, which overrides --command-config; may be repeated'; Values = @() }
            '--decode' = @{ Help = 'Whether to print records with a schema id as JSON [default: auto]'; Values = @('auto', 'always', 'never') }
            '--exit-at-end' = @{ Help = 'End after the records that exist at the start'; Values = $null }
            '--filter-header' = @{ Help = 'Only records with such a header; NAME alone takes any value, ! before it means none'; Values = @() }
            '--filter-key' = @{ Help = 'Only records whose key matches somewhere; with ! before it, those whose key does not'; Values = @() }
            '--filter-value' = @{ Help = 'Only records whose value matches, as with --filter-key'; Values = @() }
            '--format' = @{ Help = 'What to print of a record, as with kcat -f: ''%t [%p] %o: %k = %s\n'''; Values = @() }
            '--formatter' = @{ Help = 'What prints the records [default: DefaultMessageFormatter]'; Values = @() }
            '--formatter-config' = @{ Help = 'Properties file for the formatter; --formatter-property overrides it'; Values = 'files' }
            '--formatter-property' = @{ Help = 'A property of the formatter; may be repeated'; Values = 'formatter-properties' }
            '--from' = @{ Help = 'Start at the first record of this time or later'; Values = @() }
            '--from-beginning' = @{ Help = 'Start at the first record instead of after the last; a group that has committed goes on from there'; Values = $null }
            '--group' = @{ Help = 'Read as a member of this consumer group, and commit what was printed'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--include' = @{ Help = 'All topics whose whole name matches, including those created later'; Values = @() }
            '--isolation-level' = @{ Help = 'read_committed leaves out records of open and aborted transactions [default: read_uncommitted]'; Values = @() }
            '--key-deserializer' = @{ Help = 'How to read keys, such as long or string'; Values = @() }
            '--key-message' = @{ Help = 'The Protobuf message of the keys'; Values = @() }
            '--key-schema' = @{ Help = 'The schema of the keys'; Values = 'files' }
            '--max-messages' = @{ Help = 'End after this many records'; Values = @() }
            '--offset' = @{ Help = 'Start --partition at this offset, or at ''earliest'' or ''latest'''; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition' = @{ Help = 'Only this partition of the topic'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--schema-path' = @{ Help = 'A folder with files that a schema imports; may be repeated'; Values = 'files' }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--skip-message-on-error' = @{ Help = 'Go on after a record that cannot be printed'; Values = $null }
            '--tail' = @{ Help = 'Start with the last N records'; Values = @() }
            '--timeout-ms' = @{ Help = 'End when no record has come for this long'; Values = @() }
            '--to' = @{ Help = 'Print only records before this time, then end'; Values = @() }
            '--topic' = @{ Help = 'The topic'; Values = 'topics' }
            '--value-deserializer' = @{ Help = 'How to read values, such as long or string'; Values = @() }
            '--value-message' = @{ Help = 'The Protobuf message of the values [default: the first]'; Values = @() }
            '--value-schema' = @{ Help = 'The schema of the values: an .avsc, .proto or .json file'; Values = 'files' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'console-producer' = @{
        About = 'Send records to a topic: each line of standard input is one'
        Operand = $null
        Flags = [ordered]@{
            '--bare' = @{ Help = 'Write no schema id, even if a registry is known'; Values = $null }
            '--batch-size' = @{ Help = 'How many bytes of a partition''s records to send together at most (batch.size)'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the producer, which overrides --command-config; may be repeated'; Values = @() }
            '--compression-codec' = @{ Help = 'none, gzip, snappy, lz4 or zstd; gzip if left out (compression.type)'; Values = @('none', 'gzip', 'snappy', 'lz4', 'zstd') }
            '--format' = @{ Help = 'How a line holds a record, as with kcat -f: ''%k:%s'''; Values = @() }
            '--header' = @{ Help = 'A header added to every record; may be repeated'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--input' = @{ Help = 'What standard input holds [default: lines]'; Values = @('lines', 'json') }
            '--key' = @{ Help = 'The key of every record'; Values = @() }
            '--key-message' = @{ Help = 'The Protobuf message of the keys'; Values = @() }
            '--key-schema' = @{ Help = 'The schema of the keys'; Values = 'files' }
            '--key-schema-id' = @{ Help = 'The id of the keys'' schema'; Values = @() }
            '--key-schema-version' = @{ Help = 'The version of the keys'' subject'; Values = @() }
            '--key-subject' = @{ Help = 'The subject of the keys'' schema'; Values = @() }
            '--max-block-ms' = @{ Help = 'How long to wait for metadata or for room in the buffer (max.block.ms)'; Values = @() }
            '--max-memory-bytes' = @{ Help = 'How many bytes of unsent records to buffer at most (buffer.memory)'; Values = @() }
            '--message-send-max-retries' = @{ Help = 'How often a failed request is sent again (retries)'; Values = @() }
            '--metadata-expiry-ms' = @{ Help = 'How often to refresh metadata even when nothing has changed (metadata.max.age.ms)'; Values = @() }
            '--no-register' = @{ Help = 'Fail if the registry does not have the schema file yet [default: register it]'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition' = @{ Help = 'The partition of every record [default: by key, else spread]'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reader-config' = @{ Help = 'Properties file for the line reader; --reader-property overrides it'; Values = 'files' }
            '--reader-property' = @{ Help = 'How a line becomes a record, such as parse.key=true; may be repeated'; Values = 'reader-properties' }
            '--repartition' = @{ Help = 'With --input json: choose partitions by key, in place of the records'' own'; Values = $null }
            '--request-required-acks' = @{ Help = 'Which replicas must have a record before it counts as sent: all, 1 (the leader) or 0 (acks)'; Values = @('all', '1') }
            '--request-timeout-ms' = @{ Help = 'How long to wait for an answer (request.timeout.ms)'; Values = @() }
            '--retry-backoff-ms' = @{ Help = 'How long to wait before that (retry.backoff.ms)'; Values = @() }
            '--schema-path' = @{ Help = 'A folder with files that a schema imports; may be repeated'; Values = 'files' }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--socket-buffer-size' = @{ Help = 'The send buffer of the sockets (send.buffer.bytes)'; Values = @() }
            '--sync' = @{ Help = 'Send one record at a time and wait for each'; Values = $null }
            '--timeout' = @{ Help = 'How long a record waits for others, to be sent together (linger.ms)'; Values = @() }
            '--timestamp' = @{ Help = 'The timestamp of every record: milliseconds since 1970, a date and time, -2h [default: now]'; Values = @() }
            '--tombstone' = @{ Help = 'Delete keys: each line is a key, sent with a null value (with --key: only that one, without input)'; Values = $null }
            '--topic' = @{ Help = 'The topic to send to (with --input json: in place of the records'' own)'; Values = 'topics' }
            '--value-message' = @{ Help = 'The Protobuf message of the values [default: the first]'; Values = @() }
            '--value-schema' = @{ Help = 'The schema of the values: an .avsc, .proto or .json file'; Values = 'files' }
            '--value-schema-id' = @{ Help = 'The id of the values'' schema; with --value-schema it needs no registry'; Values = @() }
            '--value-schema-version' = @{ Help = 'The version of that subject [default: latest]'; Values = @() }
            '--value-subject' = @{ Help = 'The subject of the values'' schema [default: TOPIC-value]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'console-share-consumer' = @{
        About = 'Read records of a topic as a member of a share group and print them'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the consumer, which overrides --command-config; may be repeated'; Values = @() }
            '--decode' = @{ Help = 'Whether to print records with a schema id as JSON [default: auto]'; Values = @('auto', 'always', 'never') }
            '--format' = @{ Help = 'What to print of a record, as with kafka-console-consumer: ''%t [%p] %o: %k = %s\n'''; Values = @() }
            '--formatter' = @{ Help = 'What prints the records [default: DefaultMessageFormatter]'; Values = @() }
            '--formatter-config' = @{ Help = 'Properties file for the formatter; --formatter-property overrides it'; Values = 'files' }
            '--formatter-property' = @{ Help = 'A property of the formatter; may be repeated'; Values = 'formatter-properties' }
            '--group' = @{ Help = 'The share group [default: console-share-consumer]'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--key-deserializer' = @{ Help = 'How to read keys, such as long or string'; Values = @() }
            '--key-message' = @{ Help = 'The Protobuf message of the keys'; Values = @() }
            '--key-schema' = @{ Help = 'The schema of the keys'; Values = 'files' }
            '--max-messages' = @{ Help = 'End after this many records'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reject' = @{ Help = 'Reject the records that are printed, so that the group does not get them again [default: accept them]'; Values = $null }
            '--reject-message-on-error' = @{ Help = 'Reject a record that cannot be printed, and go on'; Values = $null }
            '--release' = @{ Help = 'Release the records that are printed, so that the group gets them again; that uses up one of their deliveries'; Values = $null }
            '--schema-path' = @{ Help = 'A folder with files that a schema imports; may be repeated'; Values = 'files' }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--timeout-ms' = @{ Help = 'End when no record has come for this long'; Values = @() }
            '--topic' = @{ Help = 'The topic'; Values = 'topics' }
            '--value-deserializer' = @{ Help = 'How to read values, such as long or string'; Values = @() }
            '--value-message' = @{ Help = 'The Protobuf message of the values [default: the first]'; Values = @() }
            '--value-schema' = @{ Help = 'The schema of the values: an .avsc, .proto or .json file'; Values = 'files' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'consumer-groups' = @{
        About = 'List, describe and delete consumer groups, and reset their offsets'
        Operand = $null
        Flags = [ordered]@{
            '--all-groups' = @{ Help = 'All groups'; Values = $null }
            '--all-topics' = @{ Help = 'With --reset-offsets: all topics that the group has offsets for'; Values = $null }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--by-duration' = @{ Help = 'To the first record since so long ago: P1DT2H3M4S'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--delete' = @{ Help = 'Delete groups, with all their offsets'; Values = $null }
            '--delete-offsets' = @{ Help = 'Delete a group''s offsets for the topics that --topic names'; Values = $null }
            '--describe' = @{ Help = 'Show a group''s offsets and lag (or its --members, or its --state)'; Values = $null }
            '--dry-run' = @{ Help = 'Only show what would be done (the default of --reset-offsets)'; Values = $null }
            '--execute' = @{ Help = 'Do it'; Values = $null }
            '--export' = @{ Help = 'Print the new offsets as CSV, which --from-file reads'; Values = $null }
            '--from-file' = @{ Help = 'To the offsets in a CSV file: lines of TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET'; Values = 'files' }
            '--group' = @{ Help = 'The group; may be repeated'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--list' = @{ Help = 'List the groups'; Values = $null }
            '--members' = @{ Help = 'With --describe: the members and how many partitions each has'; Values = $null }
            '--offsets' = @{ Help = 'With --describe: offsets and lag of each partition (the default)'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reset-offsets' = @{ Help = 'Set a group''s offsets; the group must have no members'; Values = $null }
            '--shift-by' = @{ Help = 'By so many offsets forward, or back when negative'; Values = @() }
            '--state' = @{ Help = 'With --describe: the group''s state. With --list: show states, or only groups in these'; Values = @('Stable', 'Empty', 'PreparingRebalance', 'CompletingRebalance', 'Dead') }
            '--timeout' = @{ Help = 'The most time a call may take, in milliseconds [default: 30000]'; Values = @() }
            '--to-current' = @{ Help = 'To the offset committed now'; Values = $null }
            '--to-datetime' = @{ Help = 'To the first record since a moment'; Values = @() }
            '--to-earliest' = @{ Help = 'To the first offset there is'; Values = $null }
            '--to-latest' = @{ Help = 'To the end'; Values = $null }
            '--to-offset' = @{ Help = 'To this offset'; Values = @() }
            '--topic' = @{ Help = 'The topic; may be repeated. With --reset-offsets and --delete-offsets also TOPIC:0,1,2 for some partitions'; Values = 'topics' }
            '--type' = @{ Help = 'With --list: show types, or only groups of these (classic, consumer)'; Values = @('classic', 'consumer') }
            '--validate-regex' = @{ Help = 'Say whether an expression is valid for subscriptions (RE2''s syntax); needs no cluster'; Values = @() }
            '--verbose' = @{ Help = 'With --describe: more columns (epochs, assignments)'; Values = $null }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--watch' = @{ Help = 'With --describe: show it again every so often, with rates [default: 2]'; Values = @() }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'consumer-perf-test' = @{
        About = 'Measure how many records a second a consumer reads'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the consumer, which overrides --command-config; may be repeated'; Values = @() }
            '--date-format' = @{ Help = 'How to print times, as Java''s SimpleDateFormat [default: yyyy-MM-dd HH:mm:ss:SSS]'; Values = @() }
            '--fetch-size' = @{ Help = 'How much of a partition to fetch at once (max.partition.fetch.bytes) [default: 1048576]'; Values = @() }
            '--from-latest' = @{ Help = 'Start after the last record, if the group has no offsets yet [default: at the first]'; Values = $null }
            '--group' = @{ Help = 'The group to read in [default: a new one]'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--hide-header' = @{ Help = 'Leave out the line with the names of the columns'; Values = $null }
            '--include' = @{ Help = 'The topics to read, instead of --topic'; Values = @() }
            '--num-records' = @{ Help = 'How many records to read'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--print-metrics' = @{ Help = 'Print the totals under the names of Kafka''s metrics at the end'; Values = $null }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reporting-interval' = @{ Help = 'How often to print figures [default: 5000]'; Values = @() }
            '--show-detailed-stats' = @{ Help = 'Print a line every --reporting-interval instead of one at the end'; Values = $null }
            '--socket-buffer-size' = @{ Help = 'The receive buffer of the sockets (receive.buffer.bytes) [default: 2097152]'; Values = @() }
            '--timeout' = @{ Help = 'End when no record has come for this long [default: 10000]'; Values = @() }
            '--topic' = @{ Help = 'The topic to read'; Values = 'topics' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'delegation-tokens' = @{
        About = 'Create, show, renew and expire delegation tokens'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--create' = @{ Help = 'Create a token'; Values = $null }
            '--describe' = @{ Help = 'Show tokens'; Values = $null }
            '--expire' = @{ Help = 'End a token'; Values = $null }
            '--expiry-time-period' = @{ Help = 'With --expire: after how long; -1 is at once'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--hmac' = @{ Help = 'With --renew and --expire: the token''s secret, as --create shows it, or @FILE'; Values = @() }
            '--max-life-time-period' = @{ Help = 'With --create: how long it may live; -1 is the brokers'' default [default: -1]'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--owner-principal' = @{ Help = 'Whose token it is, as in User:alice [default: the user who asks]'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--renew' = @{ Help = 'Let a token live on'; Values = $null }
            '--renew-time-period' = @{ Help = 'With --renew: for how long; -1 is the brokers'' default [default: -1]'; Values = @() }
            '--renewer-principal' = @{ Help = 'With --create: who else may renew it; may be repeated'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'delete-records' = @{
        About = 'Delete the records of partitions up to an offset or a time'
        Operand = $null
        Flags = [ordered]@{
            '--all' = @{ Help = 'All records that there are now'; Values = $null }
            '--before-offset' = @{ Help = 'All records before this offset'; Values = @() }
            '--before-time' = @{ Help = 'All records before the first one since a time: -7d, 2026-01-31, 2026-01-31T08:30:00Z'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--dry-run' = @{ Help = 'Show what would be deleted, and delete nothing'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--offset-json-file' = @{ Help = 'The partitions, and the first offset that each is to keep, in place of the flags above'; Values = 'files' }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partitions' = @{ Help = 'Only these partitions of each topic [default: all]'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'The topic; may be repeated'; Values = 'topics' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'dump-log' = @{
        About = 'Show what is in the files of a log: segments, indexes, snapshots'
        Operand = $null
        Flags = [ordered]@{
            '--cluster-metadata-decoder' = @{ Help = 'The log is of __cluster_metadata, or the file is one of its snapshots'; Values = $null }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--deep-iteration' = @{ Help = 'List the records of each batch; --print-data-log implies it'; Values = $null }
            '--files' = @{ Help = 'The files: .log, .index, .timeindex, .txnindex, .snapshot, .checkpoint'; Values = 'files' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--index-sanity-check' = @{ Help = 'Check an index as a broker does when it starts, without printing it'; Values = $null }
            '--key-decoder-class' = @{ Help = 'How keys are read: StringDecoder (the default), IntegerDecoder, LongDecoder, DefaultDecoder'; Values = @() }
            '--max-bytes' = @{ Help = 'Read only so many bytes of each .log file'; Values = @() }
            '--max-message-size' = @{ Help = 'The largest batch that is looked for at an index entry [default: 5242880]'; Values = @() }
            '--offsets-decoder' = @{ Help = 'The log is of __consumer_offsets'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--print-data-log' = @{ Help = 'Print the records'' keys and values too; every decoder implies it'; Values = $null }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--remote-log-metadata-decoder' = @{ Help = 'The log is of __remote_log_metadata'; Values = $null }
            '--share-group-state-decoder' = @{ Help = 'The log is of __share_group_state'; Values = $null }
            '--skip-record-metadata' = @{ Help = 'Of each record print only what is in it; leaves control records out'; Values = $null }
            '--timeout' = @{ Help = 'Changes nothing here, because this tool waits for no cluster'; Values = @() }
            '--transaction-log-decoder' = @{ Help = 'The log is of __transaction_state'; Values = $null }
            '--value-decoder-class' = @{ Help = 'How values are read, as --key-decoder-class'; Values = @() }
            '--verify-index-only' = @{ Help = 'Compare an index with its log without printing it'; Values = $null }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'e2e-latency' = @{
        About = 'Measure how long a record takes from a producer to a consumer, one at a time'
        Operand = @()
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--num-headers' = @{ Help = 'How many headers it has [default: 0]'; Values = @() }
            '--num-records' = @{ Help = 'How many records to send'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--producer-acks' = @{ Help = 'Which replicas must have a record before it counts as sent: 1 (the leader) or all'; Values = @('all', '1') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--record-header-key-size' = @{ Help = 'The size of a header''s key [default: 0]'; Values = @() }
            '--record-header-size' = @{ Help = 'The size of a header''s value; -1 for null [default: 0]'; Values = @() }
            '--record-key-size' = @{ Help = 'The size of its key [default: 0]'; Values = @() }
            '--record-size' = @{ Help = 'The size of a record''s value'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'The topic to send to and read from; it is created if it does not exist'; Values = 'topics' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'environment' = @{
        About = 'Print the server.properties that the variables of Kafka''s container images describe (KAFKA_LISTENERS and so on)'
        Operand = 'files'
        Flags = [ordered]@{
        }
    }
    'features' = @{
        About = 'Show and change the levels of a cluster''s features'
        Operand = @('describe', 'upgrade', 'downgrade', 'disable', 'version-mapping', 'feature-dependencies')
        Flags = [ordered]@{
            '--bootstrap-controller' = @{ Help = 'The controllers to connect to first, in place of brokers'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--dry-run' = @{ Help = 'Ask the cluster whether the change is possible, and change nothing'; Values = $null }
            '--feature' = @{ Help = 'A feature and its level; with disable, its name alone. May be repeated'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--metadata' = @{ Help = 'Only metadata.version as in this release; --feature metadata.version=LEVEL does the same'; Values = @() }
            '--node-id' = @{ Help = 'The node to ask (describe)'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--release-version' = @{ Help = 'All features as in this release, such as 4.3 (upgrade, downgrade, version-mapping)'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--unsafe' = @{ Help = 'Go back even where that may destroy metadata (downgrade, disable)'; Values = $null }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'get-offsets' = @{
        About = 'Show the offsets of partitions, now or at a point in time'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--exclude-internal-topics' = @{ Help = 'Leave out Kafka''s own topics'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partitions' = @{ Help = 'Only these partitions [default: all]'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--time' = @{ Help = 'Which offset: latest, earliest, or that of a time [default: latest]'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'The topic, or a regular expression; may be repeated [default: all topics]'; Values = 'topics' }
            '--topic-partitions' = @{ Help = 'Topics with their partitions, in place of the two above'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'groups' = @{
        About = 'List groups of every type'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--consumer' = @{ Help = 'Only groups of consumers: of type consumer, and classic ones whose protocol is consumer or empty'; Values = $null }
            '--group-type' = @{ Help = 'Only groups of this type: classic, consumer, share or streams'; Values = @('classic', 'consumer', 'share', 'streams') }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--list' = @{ Help = 'List the groups'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--protocol' = @{ Help = 'Only groups of this protocol, such as consumer or connect'; Values = @() }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--share' = @{ Help = 'Only share groups'; Values = $null }
            '--streams' = @{ Help = 'Only streams groups'; Values = $null }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'health' = @{
        About = 'Say what is wrong with a cluster, and what to do'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--can-stop' = @{ Help = 'Only say whether partitions and quorum can do without the node with this id'; Values = 'brokers' }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--fail-on-warning' = @{ Help = 'Count warnings as problems, such as a certificate that expires soon'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'The most time that a node may take for an answer [default: 5000]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--wait' = @{ Help = 'Look again until there is no problem, at most this long, as in 90s [default: 10m]'; Values = @() }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'json-schema-console-consumer' = @{
        About = 'Read JSON Schema records and print them'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the consumer, which overrides --command-config; may be repeated'; Values = @() }
            '--decode' = @{ Help = 'Whether to print records with a schema id as JSON [default: auto]'; Values = @('auto', 'always', 'never') }
            '--exit-at-end' = @{ Help = 'End after the records that exist at the start'; Values = $null }
            '--filter-header' = @{ Help = 'Only records with such a header; NAME alone takes any value, ! before it means none'; Values = @() }
            '--filter-key' = @{ Help = 'Only records whose key matches somewhere; with ! before it, those whose key does not'; Values = @() }
            '--filter-value' = @{ Help = 'Only records whose value matches, as with --filter-key'; Values = @() }
            '--format' = @{ Help = 'What to print of a record, as with kcat -f: ''%t [%p] %o: %k = %s\n'''; Values = @() }
            '--formatter' = @{ Help = 'What prints the records [default: DefaultMessageFormatter]'; Values = @() }
            '--formatter-config' = @{ Help = 'Properties file for the formatter; --formatter-property overrides it'; Values = 'files' }
            '--formatter-property' = @{ Help = 'A property of the formatter; may be repeated'; Values = 'formatter-properties' }
            '--from' = @{ Help = 'Start at the first record of this time or later'; Values = @() }
            '--from-beginning' = @{ Help = 'Start at the first record instead of after the last; a group that has committed goes on from there'; Values = $null }
            '--group' = @{ Help = 'Read as a member of this consumer group, and commit what was printed'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--include' = @{ Help = 'All topics whose whole name matches, including those created later'; Values = @() }
            '--isolation-level' = @{ Help = 'read_committed leaves out records of open and aborted transactions [default: read_uncommitted]'; Values = @() }
            '--key-deserializer' = @{ Help = 'How to read keys, such as long or string'; Values = @() }
            '--key-message' = @{ Help = 'The Protobuf message of the keys'; Values = @() }
            '--key-schema' = @{ Help = 'The schema of the keys'; Values = 'files' }
            '--max-messages' = @{ Help = 'End after this many records'; Values = @() }
            '--offset' = @{ Help = 'Start --partition at this offset, or at ''earliest'' or ''latest'''; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition' = @{ Help = 'Only this partition of the topic'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--schema-path' = @{ Help = 'A folder with files that a schema imports; may be repeated'; Values = 'files' }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--skip-message-on-error' = @{ Help = 'Go on after a record that cannot be printed'; Values = $null }
            '--tail' = @{ Help = 'Start with the last N records'; Values = @() }
            '--timeout-ms' = @{ Help = 'End when no record has come for this long'; Values = @() }
            '--to' = @{ Help = 'Print only records before this time, then end'; Values = @() }
            '--topic' = @{ Help = 'The topic'; Values = 'topics' }
            '--value-deserializer' = @{ Help = 'How to read values, such as long or string'; Values = @() }
            '--value-message' = @{ Help = 'The Protobuf message of the values [default: the first]'; Values = @() }
            '--value-schema' = @{ Help = 'The schema of the values: an .avsc, .proto or .json file'; Values = 'files' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'json-schema-console-producer' = @{
        About = 'Send lines that fit a JSON Schema'
        Operand = $null
        Flags = [ordered]@{
            '--bare' = @{ Help = 'Write no schema id, even if a registry is known'; Values = $null }
            '--batch-size' = @{ Help = 'How many bytes of a partition''s records to send together at most (batch.size)'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the producer, which overrides --command-config; may be repeated'; Values = @() }
            '--compression-codec' = @{ Help = 'none, gzip, snappy, lz4 or zstd; gzip if left out (compression.type)'; Values = @('none', 'gzip', 'snappy', 'lz4', 'zstd') }
            '--format' = @{ Help = 'How a line holds a record, as with kcat -f: ''%k:%s'''; Values = @() }
            '--header' = @{ Help = 'A header added to every record; may be repeated'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--input' = @{ Help = 'What standard input holds [default: lines]'; Values = @('lines', 'json') }
            '--key' = @{ Help = 'The key of every record'; Values = @() }
            '--key-message' = @{ Help = 'The Protobuf message of the keys'; Values = @() }
            '--key-schema' = @{ Help = 'The schema of the keys'; Values = 'files' }
            '--key-schema-id' = @{ Help = 'The id of the keys'' schema'; Values = @() }
            '--key-schema-version' = @{ Help = 'The version of the keys'' subject'; Values = @() }
            '--key-subject' = @{ Help = 'The subject of the keys'' schema'; Values = @() }
            '--max-block-ms' = @{ Help = 'How long to wait for metadata or for room in the buffer (max.block.ms)'; Values = @() }
            '--max-memory-bytes' = @{ Help = 'How many bytes of unsent records to buffer at most (buffer.memory)'; Values = @() }
            '--message-send-max-retries' = @{ Help = 'How often a failed request is sent again (retries)'; Values = @() }
            '--metadata-expiry-ms' = @{ Help = 'How often to refresh metadata even when nothing has changed (metadata.max.age.ms)'; Values = @() }
            '--no-register' = @{ Help = 'Fail if the registry does not have the schema file yet [default: register it]'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition' = @{ Help = 'The partition of every record [default: by key, else spread]'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reader-config' = @{ Help = 'Properties file for the line reader; --reader-property overrides it'; Values = 'files' }
            '--reader-property' = @{ Help = 'How a line becomes a record, such as parse.key=true; may be repeated'; Values = 'reader-properties' }
            '--repartition' = @{ Help = 'With --input json: choose partitions by key, in place of the records'' own'; Values = $null }
            '--request-required-acks' = @{ Help = 'Which replicas must have a record before it counts as sent: all, 1 (the leader) or 0 (acks)'; Values = @('all', '1') }
            '--request-timeout-ms' = @{ Help = 'How long to wait for an answer (request.timeout.ms)'; Values = @() }
            '--retry-backoff-ms' = @{ Help = 'How long to wait before that (retry.backoff.ms)'; Values = @() }
            '--schema-path' = @{ Help = 'A folder with files that a schema imports; may be repeated'; Values = 'files' }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--socket-buffer-size' = @{ Help = 'The send buffer of the sockets (send.buffer.bytes)'; Values = @() }
            '--sync' = @{ Help = 'Send one record at a time and wait for each'; Values = $null }
            '--timeout' = @{ Help = 'How long a record waits for others, to be sent together (linger.ms)'; Values = @() }
            '--timestamp' = @{ Help = 'The timestamp of every record: milliseconds since 1970, a date and time, -2h [default: now]'; Values = @() }
            '--tombstone' = @{ Help = 'Delete keys: each line is a key, sent with a null value (with --key: only that one, without input)'; Values = $null }
            '--topic' = @{ Help = 'The topic to send to (with --input json: in place of the records'' own)'; Values = 'topics' }
            '--value-message' = @{ Help = 'The Protobuf message of the values [default: the first]'; Values = @() }
            '--value-schema' = @{ Help = 'The schema of the values: an .avsc, .proto or .json file'; Values = 'files' }
            '--value-schema-id' = @{ Help = 'The id of the values'' schema; with --value-schema it needs no registry'; Values = @() }
            '--value-schema-version' = @{ Help = 'The version of that subject [default: latest]'; Values = @() }
            '--value-subject' = @{ Help = 'The subject of the values'' schema [default: TOPIC-value]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'leader-election' = @{
        About = 'Elect leaders of partitions'
        Operand = $null
        Flags = [ordered]@{
            '--all-topic-partitions' = @{ Help = 'All partitions that need it'; Values = $null }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--dry-run' = @{ Help = 'Only show what the election would be about'; Values = $null }
            '--election-type' = @{ Help = 'preferred: the first replica, if it is in sync. unclean: any live replica, where there is no leader'; Values = @('preferred', 'unclean') }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition' = @{ Help = 'With --topic: its partition [default: all]'; Values = @() }
            '--path-to-json-file' = @{ Help = 'The partitions in a file: {"partitions": [{"topic": "orders", "partition": 1}]}'; Values = 'files' }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'The topic'; Values = 'topics' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'links' = @{
        About = 'Make links named as Kafka''s tools in a directory'
        Operand = 'files'
        Flags = [ordered]@{
        }
    }
    'log-dirs' = @{
        About = 'Show how much the brokers keep in their log directories'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--broker-list' = @{ Help = 'Only these brokers [default: all]'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--describe' = @{ Help = 'Show the directories; there is nothing else to do, so it may be left out'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic-list' = @{ Help = 'Only these topics [default: all]'; Values = 'topics' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'metadata-quorum' = @{
        About = 'Show the controllers'' quorum, and add or remove a controller'
        Operand = @('describe', 'add-controller', 'remove-controller')
        Flags = [ordered]@{
            '--bootstrap-controller' = @{ Help = 'The controllers to connect to first, in place of brokers'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--controller-directory-id' = @{ Help = 'The id of its metadata directory, as describe shows it (remove-controller; -d)'; Values = @() }
            '--controller-id' = @{ Help = 'The controller to remove (remove-controller; -i)'; Values = @() }
            '--dry-run' = @{ Help = 'Only say what would be done (add-controller, remove-controller)'; Values = $null }
            '--force' = @{ Help = 'Change the voters even if no majority of them runs afterwards (add-controller, remove-controller)'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--human-readable' = @{ Help = 'With --replication: how long ago in place of timestamps'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--replication' = @{ Help = 'Each replica of the metadata log (describe)'; Values = $null }
            '--status' = @{ Help = 'Who leads, and how far the others are behind (describe)'; Values = $null }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'metadata-shell' = @{
        About = 'Look at the cluster''s metadata as at a tree of files'
        Operand = @()
        Flags = [ordered]@{
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--snapshot' = @{ Help = 'A snapshot (.checkpoint), a segment of the metadata log, or the data directory of a node'; Values = @() }
            '--timeout' = @{ Help = 'Changes nothing here, because this tool waits for no cluster'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'producer-perf-test' = @{
        About = 'Measure how many records a second a producer sends, and how long they take'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'Properties of the producer, which override --command-config, such as acks=1 linger.ms=10'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--num-records' = @{ Help = 'How many records to send'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--payload-delimiter' = @{ Help = 'What separates the records in the file [default: end of line]'; Values = @() }
            '--payload-file' = @{ Help = 'Send records drawn at random from this file'; Values = 'files' }
            '--payload-monotonic' = @{ Help = 'Send numbers, from 0'; Values = $null }
            '--print-metrics' = @{ Help = 'Print the totals under the names of Kafka''s metrics at the end'; Values = $null }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--record-key-size' = @{ Help = 'Add a key of this many random letters [default: no key]'; Values = @() }
            '--record-size' = @{ Help = 'Send this many random letters in each record'; Values = @() }
            '--reporting-interval' = @{ Help = 'How often to print figures [default: 5000]'; Values = @() }
            '--throughput' = @{ Help = 'How many to send a second; -1: as many as possible [default: -1]'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'The topic to send to'; Values = 'topics' }
            '--transaction-duration-ms' = @{ Help = 'Send in transactions and commit this often [default: 3000]'; Values = @() }
            '--transactional-id' = @{ Help = 'Send in transactions with this id'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--warmup-records' = @{ Help = 'How many records to send first, which a second summary leaves out [default: 0]'; Values = @() }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'profile' = @{
        About = 'Keep clusters under names, and choose one'
        Operand = 'profile-operands'
        Flags = [ordered]@{
            '--ask-first' = @{ Help = 'Ask before anything is changed; scripts need --yes'; Values = $null }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings, read again at each call'; Values = 'files' }
            '--command-property' = @{ Help = 'A client property, which overrides the file''s; may be repeated'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--none' = @{ Help = 'Use no profile any more'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--read-only' = @{ Help = 'Refuse whatever would change the cluster'; Values = $null }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'protobuf-console-consumer' = @{
        About = 'Read Protobuf records and print them as JSON'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the consumer, which overrides --command-config; may be repeated'; Values = @() }
            '--decode' = @{ Help = 'Whether to print records with a schema id as JSON [default: auto]'; Values = @('auto', 'always', 'never') }
            '--exit-at-end' = @{ Help = 'End after the records that exist at the start'; Values = $null }
            '--filter-header' = @{ Help = 'Only records with such a header; NAME alone takes any value, ! before it means none'; Values = @() }
            '--filter-key' = @{ Help = 'Only records whose key matches somewhere; with ! before it, those whose key does not'; Values = @() }
            '--filter-value' = @{ Help = 'Only records whose value matches, as with --filter-key'; Values = @() }
            '--format' = @{ Help = 'What to print of a record, as with kcat -f: ''%t [%p] %o: %k = %s\n'''; Values = @() }
            '--formatter' = @{ Help = 'What prints the records [default: DefaultMessageFormatter]'; Values = @() }
            '--formatter-config' = @{ Help = 'Properties file for the formatter; --formatter-property overrides it'; Values = 'files' }
            '--formatter-property' = @{ Help = 'A property of the formatter; may be repeated'; Values = 'formatter-properties' }
            '--from' = @{ Help = 'Start at the first record of this time or later'; Values = @() }
            '--from-beginning' = @{ Help = 'Start at the first record instead of after the last; a group that has committed goes on from there'; Values = $null }
            '--group' = @{ Help = 'Read as a member of this consumer group, and commit what was printed'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--include' = @{ Help = 'All topics whose whole name matches, including those created later'; Values = @() }
            '--isolation-level' = @{ Help = 'read_committed leaves out records of open and aborted transactions [default: read_uncommitted]'; Values = @() }
            '--key-deserializer' = @{ Help = 'How to read keys, such as long or string'; Values = @() }
            '--key-message' = @{ Help = 'The Protobuf message of the keys'; Values = @() }
            '--key-schema' = @{ Help = 'The schema of the keys'; Values = 'files' }
            '--max-messages' = @{ Help = 'End after this many records'; Values = @() }
            '--offset' = @{ Help = 'Start --partition at this offset, or at ''earliest'' or ''latest'''; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition' = @{ Help = 'Only this partition of the topic'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--schema-path' = @{ Help = 'A folder with files that a schema imports; may be repeated'; Values = 'files' }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--skip-message-on-error' = @{ Help = 'Go on after a record that cannot be printed'; Values = $null }
            '--tail' = @{ Help = 'Start with the last N records'; Values = @() }
            '--timeout-ms' = @{ Help = 'End when no record has come for this long'; Values = @() }
            '--to' = @{ Help = 'Print only records before this time, then end'; Values = @() }
            '--topic' = @{ Help = 'The topic'; Values = 'topics' }
            '--value-deserializer' = @{ Help = 'How to read values, such as long or string'; Values = @() }
            '--value-message' = @{ Help = 'The Protobuf message of the values [default: the first]'; Values = @() }
            '--value-schema' = @{ Help = 'The schema of the values: an .avsc, .proto or .json file'; Values = 'files' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'protobuf-console-producer' = @{
        About = 'Send lines of JSON as Protobuf records'
        Operand = $null
        Flags = [ordered]@{
            '--bare' = @{ Help = 'Write no schema id, even if a registry is known'; Values = $null }
            '--batch-size' = @{ Help = 'How many bytes of a partition''s records to send together at most (batch.size)'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the producer, which overrides --command-config; may be repeated'; Values = @() }
            '--compression-codec' = @{ Help = 'none, gzip, snappy, lz4 or zstd; gzip if left out (compression.type)'; Values = @('none', 'gzip', 'snappy', 'lz4', 'zstd') }
            '--format' = @{ Help = 'How a line holds a record, as with kcat -f: ''%k:%s'''; Values = @() }
            '--header' = @{ Help = 'A header added to every record; may be repeated'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--input' = @{ Help = 'What standard input holds [default: lines]'; Values = @('lines', 'json') }
            '--key' = @{ Help = 'The key of every record'; Values = @() }
            '--key-message' = @{ Help = 'The Protobuf message of the keys'; Values = @() }
            '--key-schema' = @{ Help = 'The schema of the keys'; Values = 'files' }
            '--key-schema-id' = @{ Help = 'The id of the keys'' schema'; Values = @() }
            '--key-schema-version' = @{ Help = 'The version of the keys'' subject'; Values = @() }
            '--key-subject' = @{ Help = 'The subject of the keys'' schema'; Values = @() }
            '--max-block-ms' = @{ Help = 'How long to wait for metadata or for room in the buffer (max.block.ms)'; Values = @() }
            '--max-memory-bytes' = @{ Help = 'How many bytes of unsent records to buffer at most (buffer.memory)'; Values = @() }
            '--message-send-max-retries' = @{ Help = 'How often a failed request is sent again (retries)'; Values = @() }
            '--metadata-expiry-ms' = @{ Help = 'How often to refresh metadata even when nothing has changed (metadata.max.age.ms)'; Values = @() }
            '--no-register' = @{ Help = 'Fail if the registry does not have the schema file yet [default: register it]'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition' = @{ Help = 'The partition of every record [default: by key, else spread]'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reader-config' = @{ Help = 'Properties file for the line reader; --reader-property overrides it'; Values = 'files' }
            '--reader-property' = @{ Help = 'How a line becomes a record, such as parse.key=true; may be repeated'; Values = 'reader-properties' }
            '--repartition' = @{ Help = 'With --input json: choose partitions by key, in place of the records'' own'; Values = $null }
            '--request-required-acks' = @{ Help = 'Which replicas must have a record before it counts as sent: all, 1 (the leader) or 0 (acks)'; Values = @('all', '1') }
            '--request-timeout-ms' = @{ Help = 'How long to wait for an answer (request.timeout.ms)'; Values = @() }
            '--retry-backoff-ms' = @{ Help = 'How long to wait before that (retry.backoff.ms)'; Values = @() }
            '--schema-path' = @{ Help = 'A folder with files that a schema imports; may be repeated'; Values = 'files' }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--socket-buffer-size' = @{ Help = 'The send buffer of the sockets (send.buffer.bytes)'; Values = @() }
            '--sync' = @{ Help = 'Send one record at a time and wait for each'; Values = $null }
            '--timeout' = @{ Help = 'How long a record waits for others, to be sent together (linger.ms)'; Values = @() }
            '--timestamp' = @{ Help = 'The timestamp of every record: milliseconds since 1970, a date and time, -2h [default: now]'; Values = @() }
            '--tombstone' = @{ Help = 'Delete keys: each line is a key, sent with a null value (with --key: only that one, without input)'; Values = $null }
            '--topic' = @{ Help = 'The topic to send to (with --input json: in place of the records'' own)'; Values = 'topics' }
            '--value-message' = @{ Help = 'The Protobuf message of the values [default: the first]'; Values = @() }
            '--value-schema' = @{ Help = 'The schema of the values: an .avsc, .proto or .json file'; Values = 'files' }
            '--value-schema-id' = @{ Help = 'The id of the values'' schema; with --value-schema it needs no registry'; Values = @() }
            '--value-schema-version' = @{ Help = 'The version of that subject [default: latest]'; Values = @() }
            '--value-subject' = @{ Help = 'The subject of the values'' schema [default: TOPIC-value]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'quickstart' = @{
        About = 'See a broker and the tools at work, on a free port and without leaving a trace'
        Operand = $null
        Flags = [ordered]@{
            '--nodes' = @{ Help = 'See a cluster of this many nodes survive the death of one'; Values = @() }
        }
    }
    'reassign-partitions' = @{
        About = 'Move partitions to other brokers or log directories'
        Operand = $null
        Flags = [ordered]@{
            '--additional' = @{ Help = 'Start although other moves are under way, or change the throttles of these'; Values = $null }
            '--bootstrap-controller' = @{ Help = 'The controllers to connect to instead, with --list and --cancel'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--broker-list' = @{ Help = 'The brokers for --generate with a file of topics'; Values = @() }
            '--cancel' = @{ Help = 'Stop moves, and let the partitions stay where they were'; Values = $null }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--disable-rack-aware' = @{ Help = 'With --generate: do not look at the brokers'' racks'; Values = $null }
            '--disallow-replication-factor-change' = @{ Help = 'Refuse a plan that changes how many replicas a partition has'; Values = $null }
            '--dry-run' = @{ Help = 'With --execute and --cancel: show what would be done, and do nothing'; Values = $null }
            '--execute' = @{ Help = 'Start to move the partitions'; Values = $null }
            '--generate' = @{ Help = 'Propose where the partitions could go'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--list' = @{ Help = 'List the moves of the cluster'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--preserve-throttles' = @{ Help = 'With --verify and --cancel: leave the throttles as they are'; Values = $null }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reassignment-json-file' = @{ Help = 'The replicas of each partition, for --execute, --verify and --cancel'; Values = 'files' }
            '--remove-broker' = @{ Help = 'Move all away from these brokers, of all topics or those that --topic names'; Values = @() }
            '--replica-alter-log-dirs-throttle' = @{ Help = 'The same between the directories of one broker'; Values = @() }
            '--replication-factor' = @{ Help = 'Give each partition so many replicas'; Values = @() }
            '--throttle' = @{ Help = 'The most bytes a second between brokers, such as 10m; --verify takes the limit away'; Values = @() }
            '--timeout' = @{ Help = 'With --execute and --cancel: the most time until moves between directories begin [default: 10000]; else: to wait for a broker'; Values = @() }
            '--to-brokers' = @{ Help = 'Spread the partitions over these brokers, by bytes, racks and leaders'; Values = @() }
            '--topic' = @{ Help = 'The topic, or a regular expression; may be repeated. TOPIC:0,2 means some of its partitions'; Values = 'topics' }
            '--topics-to-move-json-file' = @{ Help = 'The topics for --generate: {"version":1,"topics":[{"topic":"orders"}]}'; Values = 'files' }
            '--verify' = @{ Help = 'Show how far the moves are; when all are done, take the throttles away'; Values = $null }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--watch' = @{ Help = 'With --execute and --verify: follow the moves to their end [default: every 2]'; Values = @() }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'replica-verification' = @{
        About = 'Compare the replicas of partitions, record batch by record batch'
        Operand = $null
        Flags = [ordered]@{
            '--broker-list' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--exit-at-end' = @{ Help = 'End after the records that exist at the start; the exit code says whether the replicas are alike'; Values = $null }
            '--fetch-size' = @{ Help = 'The most bytes of a partition to read at once [default: 1048576]'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--max-wait-ms' = @{ Help = 'How long a broker may wait for new records [default: 1000]'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--report-interval-ms' = @{ Help = 'How often to say how far the replicas are behind [default: 30000]'; Values = @() }
            '--time' = @{ Help = 'Where to begin: -1 (the end), -2 (the start), or a time as in -2h [default: -1]'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topics-include' = @{ Help = 'The topics [default: all]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'run-class' = @{
        About = 'Run a tool by the name of its class in Kafka'
        Operand = @()
        Flags = [ordered]@{
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'Changes nothing here, because this tool waits for no cluster'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'schema-registry' = @{
        About = 'Run a Schema Registry for a Kafka cluster'
        Operand = 'files'
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers that keep the schemas (default: localhost:9092)'; Values = @() }
            '--from-environment' = @{ Help = 'Read the SCHEMA_REGISTRY_* variables of Confluent''s image, over the file'; Values = $null }
            '--listeners' = @{ Help = 'Listen here, such as http://0.0.0.0:8081 (default: http://localhost:8081)'; Values = @() }
            '--log-format' = @{ Help = 'Write log messages as lines of text (the default) or as one JSON object a line'; Values = @('text', 'json') }
            '--override' = @{ Help = 'Set one property, over the file and the other options; may be repeated'; Values = @() }
            '--port' = @{ Help = 'Listen on this port of localhost; 0 takes a free one and prints it'; Values = @() }
            '--until-stdin-ends' = @{ Help = 'Stop when standard input ends: then the registry does not outlive the program that started it'; Values = $null }
        }
    }
    'schema-registry-start' = @{
        About = 'Run a Schema Registry with a properties file'
        Operand = 'files'
        Flags = [ordered]@{
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--daemon' = @{ Help = 'Leave the registry running, apart from this terminal, and come back when it is ready'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'With -daemon: the most time to wait until the registry is ready [default: 60000]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'schema-registry-stop' = @{
        About = 'Stop the registries that schema-registry-start runs on this machine'
        Operand = $null
        Flags = [ordered]@{
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'Wait this long at most until the registries have ended [default: 20000]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'schemas' = @{
        About = 'List, show, register, compare, check and delete schemas'
        Operand = 'schemas-operands'
        Flags = [ordered]@{
            '--against' = @{ Help = 'Check against this earlier file, without a registry; may be repeated, the oldest first'; Values = 'files' }
            '--allow-new' = @{ Help = 'Accept a subject that does not exist yet'; Values = $null }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with schema.registry.url, the login and TLS'; Values = 'files' }
            '--deleted' = @{ Help = 'Include what was soft deleted'; Values = $null }
            '--dry-run' = @{ Help = 'Only say what register or delete would do'; Values = $null }
            '--force' = @{ Help = 'Set the mode IMPORT although there are schemas'; Values = $null }
            '--format' = @{ Help = 'The format of the file [default: by its extension]'; Values = @('avro', 'protobuf', 'json') }
            '--global' = @{ Help = 'Change the config or mode of the whole registry'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--id' = @{ Help = 'Show the schema with this id, as records name it'; Values = @() }
            '--include' = @{ Help = 'A folder with files that it imports, besides its own; may be repeated'; Values = 'files' }
            '--level' = @{ Help = 'The level of compatibility that check demands, or that config sets'; Values = @('NONE', 'BACKWARD', 'BACKWARD_TRANSITIVE', 'FORWARD', 'FORWARD_TRANSITIVE', 'FULL', 'FULL_TRANSITIVE') }
            '--normalize' = @{ Help = 'Let the registry normalize the schema'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--permanent' = @{ Help = 'Destroy what was soft deleted; records with its ids become unreadable'; Values = $null }
            '--prefix' = @{ Help = 'List only the subjects that begin with this'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reference' = @{ Help = 'Take this import from the registry, and not from a file; may be repeated'; Values = @() }
            '--reset' = @{ Help = 'Remove the subject''s own config or mode, so that it inherits again'; Values = $null }
            '--schema-registry' = @{ Help = 'The schema registry'; Values = @() }
            '--schema-registry-ca' = @{ Help = 'PEM file with the authority that signed the schema registry''s certificate [default: the system''s]'; Values = 'files' }
            '--schema-registry-password-file' = @{ Help = 'File with that user''s password'; Values = 'files' }
            '--schema-registry-user' = @{ Help = 'The user of the schema registry'; Values = @() }
            '--set' = @{ Help = 'Set the mode'; Values = @('READWRITE', 'READONLY', 'READONLY_OVERRIDE', 'IMPORT') }
            '--subject' = @{ Help = 'The subject of the file, such as orders-value for the values of the topic orders'; Values = 'subjects' }
            '--timeout' = @{ Help = 'The most time to wait for each call to the registry'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'serve' = @{
        About = 'Run a Kafka broker (and its controller) on this machine'
        Operand = 'files'
        Flags = [ordered]@{
            '--config' = @{ Help = 'Read Kafka''s server.properties; the other options take precedence'; Values = 'files' }
            '--data' = @{ Help = 'Keep the data here (log.dirs); formatted when new'; Values = 'files' }
            '--ephemeral' = @{ Help = 'Keep the data in a temporary directory that is removed at the end'; Values = $null }
            '--insecure' = @{ Help = 'Let everybody use data that was served with --secure before; needed only once'; Values = $null }
            '--listen' = @{ Help = 'Listen here (default: localhost:9092); without a host, on all addresses; port 0 takes a free one and prints it'; Values = @() }
            '--log-format' = @{ Help = 'Write log messages as lines of text (the default) or as one JSON object a line'; Values = @('text', 'json') }
            '--nodes' = @{ Help = 'Run a cluster of so many nodes, each a process with its own ports and its own directory below the data directory'; Values = @() }
            '--override' = @{ Help = 'Set one property, over the file and the other options; may be repeated'; Values = @() }
            '--secure' = @{ Help = 'Require TLS, a login and ACLs; certificates and passwords are made in DIR (default: beside the data)'; Values = 'files' }
            '--until-stdin-ends' = @{ Help = 'Stop when standard input ends: then the node does not outlive the program that started it'; Values = $null }
            '--with' = @{ Help = 'Also run these services: schema-registry, or all. NAME=PORT or NAME=HOST:PORT says where one listens, and --override NAME.KEY=VALUE sets its properties'; Values = @() }
        }
    }
    'server-start' = @{
        About = 'Run a broker or controller with a properties file'
        Operand = 'files'
        Flags = [ordered]@{
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--daemon' = @{ Help = 'Leave the node running, apart from this terminal, and come back when it is ready'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--override' = @{ Help = 'A property that goes before the file''s; may be repeated'; Values = @() }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'With -daemon: the most time to wait until the node is ready [default: 60000]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'server-stop' = @{
        About = 'Stop the brokers and controllers that kafka-server-start runs on this machine'
        Operand = $null
        Flags = [ordered]@{
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--node-id' = @{ Help = 'Only the node with this id (node.id); goes before --process-role'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--process-role' = @{ Help = 'Only nodes with this role (process.roles): broker or controller'; Values = @() }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'Wait this long at most until the nodes have ended [default: do not wait]'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'share-consumer-perf-test' = @{
        About = 'Measure how many records a second the members of a share group read'
        Operand = $null
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--command-property' = @{ Help = 'A property of the consumers, which overrides --command-config; may be repeated'; Values = @() }
            '--date-format' = @{ Help = 'How to print times, as Java''s SimpleDateFormat [default: yyyy-MM-dd HH:mm:ss:SSS]'; Values = @() }
            '--fetch-size' = @{ Help = 'How much to fetch at once (fetch.max.bytes) [default: 1048576]'; Values = @() }
            '--group' = @{ Help = 'The share group to read in [default: perf-share-consumer]'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--hide-header' = @{ Help = 'Leave out the line with the names of the columns'; Values = $null }
            '--num-records' = @{ Help = 'How many records to read, all consumers together'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--print-metrics' = @{ Help = 'Print the totals under the names of Kafka''s metrics at the end'; Values = $null }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reporting-interval' = @{ Help = 'How often to print figures [default: 5000]'; Values = @() }
            '--show-consumer-stats' = @{ Help = 'Also print a line for each consumer at the end'; Values = $null }
            '--show-detailed-stats' = @{ Help = 'Also print a line for each consumer every --reporting-interval'; Values = $null }
            '--socket-buffer-size' = @{ Help = 'The receive buffer of the sockets (receive.buffer.bytes) [default: 2097152]'; Values = @() }
            '--threads' = @{ Help = 'How many share consumers to read with [default: 1]'; Values = @() }
            '--timeout' = @{ Help = 'End when no record has come for this long [default: 10000]'; Values = @() }
            '--topic' = @{ Help = 'The topic to read'; Values = 'topics' }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'share-groups' = @{
        About = 'List, describe and delete share groups, and reset their offsets'
        Operand = $null
        Flags = [ordered]@{
            '--all-groups' = @{ Help = 'All share groups'; Values = $null }
            '--all-topics' = @{ Help = 'With --reset-offsets: all topics that the group reads'; Values = $null }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--delete' = @{ Help = 'Delete groups, with all their offsets'; Values = $null }
            '--delete-offsets' = @{ Help = 'Make a group forget the topics that --topic names'; Values = $null }
            '--describe' = @{ Help = 'Show where a group stands in each partition, and its lag (or its --members, or its --state)'; Values = $null }
            '--dry-run' = @{ Help = 'Only show what would be done'; Values = $null }
            '--execute' = @{ Help = 'Do it'; Values = $null }
            '--group' = @{ Help = 'The group; may be repeated with --describe and --delete'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--list' = @{ Help = 'List the groups'; Values = $null }
            '--members' = @{ Help = 'With --describe: the members and their partitions'; Values = $null }
            '--offsets' = @{ Help = 'With --describe: start offset and lag of each partition (the default)'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reset-offsets' = @{ Help = 'Set where a group starts to read; the group must have no members'; Values = $null }
            '--state' = @{ Help = 'With --describe: the group''s state. With --list: show states, or only groups in these (Stable, Empty, Dead)'; Values = @('Stable', 'Empty', 'PreparingRebalance', 'CompletingRebalance', 'Dead') }
            '--timeout' = @{ Help = 'The most time a call may take, in milliseconds [default: 30000]'; Values = @() }
            '--to-datetime' = @{ Help = 'To the first record since a moment'; Values = @() }
            '--to-earliest' = @{ Help = 'To the first offset there is'; Values = $null }
            '--to-latest' = @{ Help = 'To the end'; Values = $null }
            '--topic' = @{ Help = 'The topic; may be repeated. With --reset-offsets also TOPIC:0,1,2 for some partitions'; Values = 'topics' }
            '--verbose' = @{ Help = 'With --describe: more columns (epochs)'; Values = $null }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'storage' = @{
        About = 'Format the directories of a node, or show what is in them'
        Operand = @('info', 'format', 'version-mapping', 'feature-dependencies', 'random-uuid')
        Flags = [ordered]@{
            '--add-scram' = @{ Help = 'A user to begin with: name, password or password-file, and perhaps salt, iterations, saltedpassword; may be repeated (format; -S)'; Values = @() }
            '--cluster-id' = @{ Help = 'The cluster that the node belongs to (format; -t)'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--config' = @{ Help = 'The node''s server.properties (info, format; -c)'; Values = 'files' }
            '--feature' = @{ Help = 'A feature''s level; may be repeated (format, feature-dependencies; -f)'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--ignore-formatted' = @{ Help = 'Leave directories alone that are formatted (format; -g)'; Values = $null }
            '--initial-controllers' = @{ Help = 'The voters of a new quorum, the same on every node (format; -I)'; Values = @() }
            '--no-initial-controllers' = @{ Help = 'The voters of the quorum are known elsewhere (format; -N)'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--release-version' = @{ Help = 'The release whose feature levels to take (format, version-mapping; -r)'; Values = @() }
            '--standalone' = @{ Help = 'The node is the only voter of a new quorum (format; -s)'; Values = $null }
            '--timeout' = @{ Help = 'Changes nothing here, because this tool waits for no cluster'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'streams-application-reset' = @{
        About = 'Reset a Kafka Streams application, so that it reads its input again'
        Operand = $null
        Flags = [ordered]@{
            '--application-id' = @{ Help = 'The application''s id (application.id)'; Values = 'groups' }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--by-duration' = @{ Help = 'To the first record since so long ago: P1DT2H3M4S'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--dry-run' = @{ Help = 'Only show what would be done'; Values = $null }
            '--force' = @{ Help = 'Remove members that are left in the group; the application must not be running'; Values = $null }
            '--from-file' = @{ Help = 'To the offsets in a CSV file: lines of TOPIC,PARTITION,OFFSET'; Values = 'files' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--input-topics' = @{ Help = 'The topics that the application reads: their offsets are reset, to the earliest by default'; Values = 'topics' }
            '--internal-topics' = @{ Help = 'The internal topics to delete [default: all that the application made]'; Values = 'topics' }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--shift-by' = @{ Help = 'By so many offsets forward, or back when negative'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--to-datetime' = @{ Help = 'To the first record since a moment'; Values = @() }
            '--to-earliest' = @{ Help = 'To the first offset there is (the default)'; Values = $null }
            '--to-latest' = @{ Help = 'To the end'; Values = $null }
            '--to-offset' = @{ Help = 'To this offset'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'streams-groups' = @{
        About = 'List, describe and delete streams groups, and reset their offsets'
        Operand = $null
        Flags = [ordered]@{
            '--all-groups' = @{ Help = 'All streams groups'; Values = $null }
            '--all-input-topics' = @{ Help = 'All topics that the application reads and has not made itself'; Values = $null }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--by-duration' = @{ Help = 'To the first record since so long ago: P1DT2H3M4S'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--delete' = @{ Help = 'Delete groups, with all their offsets'; Values = $null }
            '--delete-all-internal-topics' = @{ Help = 'With --delete, or --reset-offsets --execute: also delete the topics that the application made (changelogs, repartitions)'; Values = $null }
            '--delete-internal-topic' = @{ Help = 'With --reset-offsets --execute: also delete this topic of the application; may be repeated'; Values = 'topics' }
            '--delete-offsets' = @{ Help = 'Delete a group''s offsets for its input topics'; Values = $null }
            '--describe' = @{ Help = 'Show a group''s lag in each partition that it reads (or its --members, or its --state)'; Values = $null }
            '--dry-run' = @{ Help = 'Only show what would be done'; Values = $null }
            '--execute' = @{ Help = 'Do it'; Values = $null }
            '--export' = @{ Help = 'Print the new offsets as CSV, which --from-file reads'; Values = $null }
            '--from-file' = @{ Help = 'To the offsets in a CSV file: lines of TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET'; Values = 'files' }
            '--group' = @{ Help = 'The group, which is the application''s id; may be repeated'; Values = 'groups' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--input-topic' = @{ Help = 'The input topic; may be repeated. Also TOPIC:0,1,2 for some partitions'; Values = 'topics' }
            '--list' = @{ Help = 'List the groups'; Values = $null }
            '--members' = @{ Help = 'With --describe: the members and their tasks'; Values = $null }
            '--offsets' = @{ Help = 'With --describe: the lag of each partition (the default)'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reset-offsets' = @{ Help = 'Set a group''s offsets; the application must not be running'; Values = $null }
            '--shift-by' = @{ Help = 'By so many offsets forward, or back when negative'; Values = @() }
            '--state' = @{ Help = 'With --describe: the group''s state. With --list: show states, or only groups in these'; Values = @('Stable', 'Empty', 'PreparingRebalance', 'CompletingRebalance', 'Dead') }
            '--timeout' = @{ Help = 'The most time a call may take, in milliseconds [default: 30000]'; Values = @() }
            '--to-current' = @{ Help = 'To the offset committed now'; Values = $null }
            '--to-datetime' = @{ Help = 'To the first record since a moment'; Values = @() }
            '--to-earliest' = @{ Help = 'To the first offset there is'; Values = $null }
            '--to-latest' = @{ Help = 'To the end'; Values = $null }
            '--to-offset' = @{ Help = 'To this offset'; Values = @() }
            '--verbose' = @{ Help = 'With --describe: more columns (offsets, epochs, target assignments)'; Values = $null }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'topics' = @{
        About = 'Create, list, describe, alter and delete topics'
        Operand = $null
        Flags = [ordered]@{
            '--alter' = @{ Help = 'Add partitions to a topic, or change its configs'; Values = $null }
            '--at-min-isr-partitions' = @{ Help = 'Only partitions with exactly min.insync.replicas in-sync replicas'; Values = $null }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--config' = @{ Help = 'A config of the topic; may be repeated'; Values = 'topic-configs' }
            '--create' = @{ Help = 'Create a topic'; Values = $null }
            '--delete' = @{ Help = 'Delete topics'; Values = $null }
            '--delete-config' = @{ Help = 'With --alter: go back to the cluster''s default for a config; may be repeated'; Values = 'configs' }
            '--describe' = @{ Help = 'Show partitions, leaders, replicas and configs'; Values = $null }
            '--dry-run' = @{ Help = 'Check with the cluster what --create, --alter or --delete would do, and change nothing'; Values = $null }
            '--exclude-internal' = @{ Help = 'Leave out Kafka''s own topics when listing or describing'; Values = $null }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--if-exists' = @{ Help = 'With --alter, --delete, --describe: a topic that does not exist is not an error'; Values = $null }
            '--if-not-exists' = @{ Help = 'With --create: a topic that already exists is not an error'; Values = $null }
            '--list' = @{ Help = 'List the topics, or those that --topic names'; Values = $null }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition-size-limit-per-response' = @{ Help = 'The most partitions to ask for at once [default: 2000]'; Values = @() }
            '--partitions' = @{ Help = 'The number of partitions [default with --create: the cluster''s num.partitions]'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--replica-assignment' = @{ Help = 'The brokers of each partition, in place of the two above'; Values = @() }
            '--replication-factor' = @{ Help = 'The number of replicas of each partition [default: the cluster''s default.replication.factor]'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'The topic'; Values = 'topics' }
            '--topic-id' = @{ Help = 'The id of the topic to describe'; Values = @() }
            '--topics-with-overrides' = @{ Help = 'Only topics with configs of their own, without their partitions'; Values = $null }
            '--unavailable-partitions' = @{ Help = 'Only partitions without a live leader'; Values = $null }
            '--under-min-isr-partitions' = @{ Help = 'Only partitions with fewer in-sync replicas than min.insync.replicas'; Values = $null }
            '--under-replicated-partitions' = @{ Help = 'Only partitions with fewer in-sync replicas than replicas'; Values = $null }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'transactions' = @{
        About = 'List and describe transactions, and end those that hang'
        Operand = @('list', 'describe', 'describe-producers', 'abort', 'find-hanging', 'forceTerminateTransaction', 'force-terminate')
        Flags = [ordered]@{
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--broker-id' = @{ Help = 'The replica to ask instead of the leader (describe-producers), or to search (find-hanging)'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--coordinator-epoch' = @{ Help = 'The coordinator''s epoch, with --producer-id (abort)'; Values = @() }
            '--dry-run' = @{ Help = 'Show which transaction would be ended, and end none (abort, forceTerminateTransaction)'; Values = $null }
            '--duration-filter' = @{ Help = 'Only transactions that run longer: milliseconds, or as in 10m (list)'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--max-transaction-timeout' = @{ Help = 'A transaction that is older may hang: minutes, or as in 2h (find-hanging) [default: 15]'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--partition' = @{ Help = 'The partition (describe-producers, abort, find-hanging)'; Values = @() }
            '--producer-epoch' = @{ Help = 'The producer''s epoch, with --producer-id (abort)'; Values = @() }
            '--producer-id' = @{ Help = 'The producer, for brokers before 3.0 in place of the offset (abort)'; Values = @() }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--start-offset' = @{ Help = 'The first offset of the transaction (abort)'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'The topic (describe-producers, abort, find-hanging)'; Values = 'topics' }
            '--transactional-id' = @{ Help = 'The transactional id (describe, forceTerminateTransaction)'; Values = @() }
            '--transactional-id-pattern' = @{ Help = 'Only transactional ids that match this expression (list)'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'verifiable-consumer' = @{
        About = 'Read a topic in a consumer group, and print as JSON what happens'
        Operand = $null
        Flags = [ordered]@{
            '--assignment-strategy' = @{ Help = 'Which assignor to use, with the classic protocol [default: RangeAssignor]'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--enable-autocommit' = @{ Help = 'Commit offsets from time to time instead of after each fetch'; Values = $null }
            '--group-id' = @{ Help = 'The consumer group'; Values = @() }
            '--group-instance-id' = @{ Help = 'Be this static member of the group'; Values = @() }
            '--group-protocol' = @{ Help = 'classic or consumer [default: classic]'; Values = @() }
            '--group-remote-assignor' = @{ Help = 'Which assignor of the broker to use, with --group-protocol consumer'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--max-messages' = @{ Help = 'End after this many records; -1: go on until the tool is stopped [default: -1]'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--reset-policy' = @{ Help = 'Where a group without offsets begins: earliest, latest or none [default: earliest]'; Values = @() }
            '--session-timeout' = @{ Help = 'After how long without a sign of life the group goes on without this member'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'The topic'; Values = 'topics' }
            '--verbose' = @{ Help = 'Print each record'; Values = $null }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'verifiable-producer' = @{
        About = 'Send the numbers from 0, and print as JSON which were acknowledged'
        Operand = $null
        Flags = [ordered]@{
            '--acks' = @{ Help = 'Which replicas must have a record before it counts: -1 (all), 1 (the leader) or 0 [default: -1]'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--max-messages' = @{ Help = 'End after this many records; -1: go on until the tool is stopped [default: -1]'; Values = @() }
            '--message-create-time' = @{ Help = 'The timestamp of the first record, in milliseconds since 1970 [default: now]'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--repeating-keys' = @{ Help = 'Add the keys from 0 to N-1, again and again'; Values = @() }
            '--throughput' = @{ Help = 'How many to send a second, about; -1: as many as possible [default: -1]'; Values = @() }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'The topic to send to'; Values = 'topics' }
            '--value-prefix' = @{ Help = 'Send N.0, N.1 and so on'; Values = @() }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
    'verifiable-share-consumer' = @{
        About = 'Read a topic in a share group, and print as JSON what happens'
        Operand = $null
        Flags = [ordered]@{
            '--acknowledgement-mode' = @{ Help = 'How records are acknowledged: auto (with the next fetch), sync or async [default: auto]'; Values = @() }
            '--bootstrap-server' = @{ Help = 'The brokers to connect to first'; Values = @() }
            '--color' = @{ Help = 'Colour the output [default: auto]'; Values = @('auto', 'always', 'never') }
            '--command-config' = @{ Help = 'Properties file with client settings (security, timeouts), as for Kafka''s clients'; Values = 'files' }
            '--group-id' = @{ Help = 'The share group'; Values = @() }
            '--help' = @{ Help = 'Print this help'; Values = $null }
            '--max-messages' = @{ Help = 'End when so many records are acknowledged; -1: go on until the tool is stopped [default: -1]'; Values = @() }
            '--offset-reset-strategy' = @{ Help = 'Set where a new group begins: earliest or latest (share.auto.offset.reset)'; Values = @() }
            '--output' = @{ Help = 'How to print the result: Kafka''s text, a table, or JSON [default: a table on a terminal, else plain]'; Values = @('plain', 'table', 'json') }
            '--profile' = @{ Help = 'The cluster of this name (see ''ottla profile'') [default: KAFKA_PROFILE, or the one in use]'; Values = 'profiles' }
            '--quiet' = @{ Help = 'Print no progress and no notices on standard error'; Values = $null }
            '--timeout' = @{ Help = 'The most time to wait for a broker, and for each call [default: as in Kafka]'; Values = @() }
            '--topic' = @{ Help = 'The topic'; Values = 'topics' }
            '--verbose' = @{ Help = 'Print each record'; Values = $null }
            '--version' = @{ Help = 'Print the version of Kafka that this tool is compatible with'; Values = $null }
            '--yes' = @{ Help = 'Delete and overwrite without asking'; Values = $null }
        }
    }
}

Register-ArgumentCompleter -Native -CommandName 'ottla', 'kafka-acls', 'kafka-avro-console-consumer', 'kafka-avro-console-producer', 'kafka-broker-api-versions', 'kafka-client-compatibility', 'kafka-client-metrics', 'kafka-cluster', 'kafka-configs', 'kafka-console-consumer', 'kafka-console-producer', 'kafka-console-share-consumer', 'kafka-consumer-groups', 'kafka-consumer-perf-test', 'kafka-delegation-tokens', 'kafka-delete-records', 'kafka-dump-log', 'kafka-e2e-latency', 'kafka-features', 'kafka-get-offsets', 'kafka-groups', 'kafka-json-schema-console-consumer', 'kafka-json-schema-console-producer', 'kafka-leader-election', 'kafka-log-dirs', 'kafka-metadata-quorum', 'kafka-metadata-shell', 'kafka-producer-perf-test', 'kafka-protobuf-console-consumer', 'kafka-protobuf-console-producer', 'kafka-reassign-partitions', 'kafka-replica-verification', 'kafka-run-class', 'schema-registry-start', 'schema-registry-stop', 'kafka-server-start', 'kafka-server-stop', 'kafka-share-consumer-perf-test', 'kafka-share-groups', 'kafka-storage', 'kafka-streams-application-reset', 'kafka-streams-groups', 'kafka-topics', 'kafka-transactions', 'kafka-verifiable-consumer', 'kafka-verifiable-producer', 'kafka-verifiable-share-consumer' -ScriptBlock {
    param($wordToComplete, $commandAst, $cursorPosition)
    $offer = {
        param($candidates, $prefix, $word)
        $word = $word.Trim([char[]]"'`"")
        foreach ($candidate in $candidates) {
            if ($candidate.StartsWith($word, [System.StringComparison]::OrdinalIgnoreCase)) {
                # Any client may choose a name, so one that PowerShell could read as code is quoted.
                $text = "$prefix$candidate"
                if ($candidate -cnotmatch '^[A-Za-z_][A-Za-z0-9_.:=/-]*$') {
                    $text = "'" + [System.Management.Automation.Language.CodeGeneration]::EscapeSingleQuotedStringContent($text) + "'"
                }
                [System.Management.Automation.CompletionResult]::new($text, $candidate, 'ParameterValue', $candidate)
            }
        }
    }
    $words = @($commandAst.CommandElements | Where-Object { $_.Extent.EndOffset -le $cursorPosition } | ForEach-Object { $_.ToString() })
    if ($wordToComplete -ne '' -and $words.Count -gt 1) { $words = @($words[0..($words.Count - 2)]) }
    $noun = [System.IO.Path]::GetFileNameWithoutExtension($words[0]) -replace '^kafka-', ''
    if ($noun -eq 'ottla') {
        if ($words.Count -eq 1) {
            foreach ($name in $ottlaPrograms.Keys) {
                if ($name -like "$wordToComplete*") {
                    [System.Management.Automation.CompletionResult]::new($name, $name, 'ParameterValue', $ottlaPrograms[$name].About)
                }
            }
            return
        }
        $noun = $words[1] -replace '^kafka-', ''
    }
    $program = $ottlaPrograms[$noun]
    if ($null -eq $program) { return }
    $flag = $words[-1]
    $prefix = ''
    if ($wordToComplete -match '^(--[^=]+=)(.*)$') {
        $prefix = $Matches[1]
        $flag = $prefix.TrimEnd('=')
        $wordToComplete = $Matches[2]
    }
    $values = $null
    if ($program.Flags.Contains($flag)) { $values = $program.Flags[$flag].Values }
    elseif (-not $wordToComplete.StartsWith('-')) { $values = $program.Operand }
    if ($null -ne $values) {
        if ($values -is [string] -and $values -eq 'files') { return }
        if ($values -is [string]) {
            $line = "$words $wordToComplete"
            $values = @(ottla complete $values $line 2>$null)
        }
        & $offer $values $prefix $wordToComplete
        return
    }
    foreach ($name in $program.Flags.Keys) {
        if ($name -like "$wordToComplete*") {
            [System.Management.Automation.CompletionResult]::new($name, $name, 'ParameterName', $program.Flags[$name].Help)
        }
    }
}
