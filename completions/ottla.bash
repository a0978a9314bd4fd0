# Completions for ottla and for Kafka's tools. Made by `ottla generate`, from the tools' own definitions.

# The names of a kind, such as topics or groups, for this command line. The program resolves the variables in the line, so it gets them.
_ottla_names() (
    _ottla_rest=${COMP_LINE:0:COMP_POINT} _ottla_variable='[$][{]?([A-Za-z_][A-Za-z0-9_]*)(.*)'
    while [[ $_ottla_rest =~ $_ottla_variable ]]; do
        export "${BASH_REMATCH[1]}"
        _ottla_rest=${BASH_REMATCH[2]}
    done
    ottla complete "$1" "${COMP_LINE:0:COMP_POINT}"
) 2>/dev/null

# Finds the word to complete without its quotes ($cur), the flag it is the value of ($flag), and the quote that is still open ($quote).
# Bash replaces only what follows that quote, or a character such as ':' or '='. The first $kept characters of $cur stay.
_ottla_words() {
    local line=${COMP_LINE:0:COMP_POINT} at c opened=0
    cur= flag= quote= after_equals= kept=0
    for ((at = 0; at < ${#line}; at++)); do
        c=${line:at:1}
        if [[ $c == "$quote" ]]; then
            quote=
        elif [[ $c == \\ && ( -z $quote || $quote${line:at+1:1} == \"[\\\$\`\"] ) ]]; then
            at=$((at + 1))
            [[ ${line:at:1} == $'\n' ]] || cur+=${line:at:1}
        elif [[ -n $quote ]]; then
            cur+=$c
        elif [[ $c == [\'\"] ]]; then
            quote=$c opened=${#cur}
        elif [[ $c == [[:space:]] ]]; then
            [[ -n $cur ]] && flag=$cur
            cur= after_equals= kept=0
        elif [[ $c == = && $cur == -* && -z $after_equals ]]; then
            flag=$cur cur= after_equals=1 kept=0
        else
            cur+=$c
            if [[ $COMP_WORDBREAKS == *"$c"* ]]; then
                kept=${#cur}
                [[ $c == [@\$] ]] && kept=$((kept - 1))
            fi
        fi
    done
    [[ -n $quote ]] && kept=$opened
    [[ $flag == -[!-]* ]] && flag=-$flag
}

# Offers those of the lines in $1 that begin with $cur. Any client may choose a name, so no line is ever expanded, and each is quoted.
_ottla_offer() {
    local name text at c
    COMPREPLY=()
    while IFS= read -r name; do
        [[ -n $name && $name == "$cur"* ]] || continue
        name=${name:kept} text=
        [[ $name == *[![:alnum:]_.,:=/@+-]* ]] || text=$name name=
        for ((at = 0; at < ${#name}; at++)); do
            c=${name:at:1}
            case ${quote:-_}$c in
                \'\' | \"\!) text+=$quote\\$c$quote ;;
                _[![:alnum:]_.,:=/@+-] | \"[\\\$\`\"]) text+=\\$c ;;
                *) text+=$c ;;
            esac
        done
        # Bash takes a quote at either end of the text for the one that opens or closes the word.
        [[ -n $quote && $text == "$quote"* ]] && text=$quote$text
        [[ -n $quote && $text == *"$quote" ]] && text+=$quote
        COMPREPLY+=("$text")
    done <<<"$1"
}

_ottla_offer_files() {
    local name word=${COMP_WORDS[COMP_CWORD]}
    COMPREPLY=()
    while IFS= read -r name; do
        [[ -n $name ]] && COMPREPLY+=("$name")
    done <<<"$(compgen "$1" -- "${word#=}")"
    compopt -o filenames 2>/dev/null
}

_ottla_acls() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --allow-host) :; return ;;
        --allow-principal) :; return ;;
        --bootstrap-controller) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --delegation-token) :; return ;;
        --deny-host) :; return ;;
        --deny-principal) :; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --host) :; return ;;
        --operation) _ottla_offer $'All\nRead\nWrite\nCreate\nDelete\nAlter\nDescribe\nClusterAction\nDescribeConfigs\nAlterConfigs\nIdempotentWrite\nCreateTokens\nDescribeTokens\nTwoPhaseCommit'; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --principal) [[ $cur != -* ]] && { :; return; } ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --resource-pattern-type) _ottla_offer $'literal\nprefixed\nany\nmatch'; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --transactional-id) :; return ;;
        --user-principal) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--add\n--allow-host\n--allow-principal\n--bootstrap-controller\n--bootstrap-server\n--cluster\n--color\n--command-config\n--consumer\n--delegation-token\n--deny-host\n--deny-principal\n--dry-run\n--explain\n--force\n--group\n--help\n--host\n--idempotent\n--list\n--operation\n--output\n--principal\n--producer\n--profile\n--quiet\n--remove\n--resource-pattern-type\n--timeout\n--topic\n--transactional-id\n--user-principal\n--version\n--yes'
}

_ottla_avro_console_consumer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --decode) _ottla_offer $'auto\nalways\nnever'; return ;;
        --filter-header) :; return ;;
        --filter-key) :; return ;;
        --filter-value) :; return ;;
        --format) :; return ;;
        --formatter) :; return ;;
        --formatter-config) _ottla_offer_files -f; return ;;
        --formatter-property) _ottla_offer "$(_ottla_names formatter-properties)"; compopt -o nospace 2>/dev/null; return ;;
        --from) :; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --include) :; return ;;
        --isolation-level) :; return ;;
        --key-deserializer) :; return ;;
        --key-message) :; return ;;
        --key-schema) _ottla_offer_files -f; return ;;
        --max-messages) :; return ;;
        --offset) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --schema-path) _ottla_offer_files -d; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --tail) :; return ;;
        --timeout-ms) :; return ;;
        --to) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --value-deserializer) :; return ;;
        --value-message) :; return ;;
        --value-schema) _ottla_offer_files -f; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--command-property\n--decode\n--exit-at-end\n--filter-header\n--filter-key\n--filter-value\n--format\n--formatter\n--formatter-config\n--formatter-property\n--from\n--from-beginning\n--group\n--help\n--include\n--isolation-level\n--key-deserializer\n--key-message\n--key-schema\n--max-messages\n--offset\n--output\n--partition\n--profile\n--quiet\n--schema-path\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--skip-message-on-error\n--tail\n--timeout-ms\n--to\n--topic\n--value-deserializer\n--value-message\n--value-schema\n--version\n--yes'
}

_ottla_avro_console_producer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --batch-size) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --compression-codec) [[ $cur != -* ]] && { _ottla_offer $'none\ngzip\nsnappy\nlz4\nzstd'; return; } ;;
        --format) :; return ;;
        --header) :; return ;;
        --input) _ottla_offer $'lines\njson'; return ;;
        --key) :; return ;;
        --key-message) :; return ;;
        --key-schema) _ottla_offer_files -f; return ;;
        --key-schema-id) :; return ;;
        --key-schema-version) :; return ;;
        --key-subject) :; return ;;
        --max-block-ms) :; return ;;
        --max-memory-bytes) :; return ;;
        --message-send-max-retries) :; return ;;
        --metadata-expiry-ms) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --reader-config) _ottla_offer_files -f; return ;;
        --reader-property) _ottla_offer "$(_ottla_names reader-properties)"; compopt -o nospace 2>/dev/null; return ;;
        --request-required-acks) _ottla_offer $'all\n1'; return ;;
        --request-timeout-ms) :; return ;;
        --retry-backoff-ms) :; return ;;
        --schema-path) _ottla_offer_files -d; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --socket-buffer-size) :; return ;;
        --timeout) :; return ;;
        --timestamp) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --value-message) :; return ;;
        --value-schema) _ottla_offer_files -f; return ;;
        --value-schema-id) :; return ;;
        --value-schema-version) :; return ;;
        --value-subject) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bare\n--batch-size\n--bootstrap-server\n--color\n--command-config\n--command-property\n--compression-codec\n--format\n--header\n--help\n--input\n--key\n--key-message\n--key-schema\n--key-schema-id\n--key-schema-version\n--key-subject\n--max-block-ms\n--max-memory-bytes\n--message-send-max-retries\n--metadata-expiry-ms\n--no-register\n--output\n--partition\n--profile\n--quiet\n--reader-config\n--reader-property\n--repartition\n--request-required-acks\n--request-timeout-ms\n--retry-backoff-ms\n--schema-path\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--socket-buffer-size\n--sync\n--timeout\n--timestamp\n--tombstone\n--topic\n--value-message\n--value-schema\n--value-schema-id\n--value-schema-version\n--value-subject\n--version\n--yes'
}

_ottla_broker_api_versions() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--help\n--output\n--profile\n--quiet\n--timeout\n--version\n--yes'
}

_ottla_certificates() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --days) :; return ;;
        --host) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --revoke) :; return ;;
        --timeout) :; return ;;
        --user) _ottla_offer "$(_ottla_names users)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer_files -d; return; }
    _ottla_offer $'--color\n--days\n--help\n--host\n--output\n--quiet\n--revoke\n--timeout\n--user\n--version\n--yes'
}

_ottla_check() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --config) _ottla_offer_files -f; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --override) :; return ;;
        --restore) _ottla_offer_files -d; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer_files -d; return; }
    _ottla_offer $'--color\n--config\n--help\n--output\n--override\n--quiet\n--repair\n--restore\n--timeout\n--version\n--yes'
}

_ottla_client_compatibility() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --cluster-id-supported) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --create-topics-supported) :; return ;;
        --describe-acls-supported) :; return ;;
        --describe-configs-supported) :; return ;;
        --expect-record-too-large-exception) :; return ;;
        --idempotent-producer-supported) :; return ;;
        --num-cluster-nodes) :; return ;;
        --offsets-for-times-supported) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--cluster-id-supported\n--color\n--command-config\n--create-topics-supported\n--describe-acls-supported\n--describe-configs-supported\n--expect-record-too-large-exception\n--help\n--idempotent-producer-supported\n--num-cluster-nodes\n--offsets-for-times-supported\n--output\n--profile\n--quiet\n--timeout\n--topic\n--version\n--yes'
}

_ottla_client_metrics() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --interval) :; return ;;
        --match) :; return ;;
        --metrics) :; return ;;
        --name) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--alter\n--bootstrap-server\n--color\n--command-config\n--delete\n--describe\n--dry-run\n--generate-name\n--help\n--interval\n--list\n--match\n--metrics\n--name\n--output\n--profile\n--quiet\n--timeout\n--version\n--yes'
}

_ottla_cluster() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-controller) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --id) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --throttle) :; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer $'cluster-id\nunregister\nlist-endpoints\nadd-broker\ndrain\ndecommission'; return; }
    _ottla_offer $'--bootstrap-controller\n--bootstrap-server\n--color\n--command-config\n--disable-rack-aware\n--dry-run\n--force\n--help\n--id\n--include-fenced-brokers\n--output\n--profile\n--quiet\n--throttle\n--timeout\n--version\n--yes'
}

_ottla_completion() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer $'bash\nzsh\nfish\npowershell'; return; }
    _ottla_offer $''
}

_ottla_configs() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --add-config) _ottla_offer "$(_ottla_names new-configs)"; compopt -o nospace 2>/dev/null; return ;;
        --add-config-file) _ottla_offer_files -f; return ;;
        --append-config) _ottla_offer "$(_ottla_names new-configs)"; compopt -o nospace 2>/dev/null; return ;;
        --bootstrap-controller) :; return ;;
        --bootstrap-server) :; return ;;
        --broker) _ottla_offer "$(_ottla_names brokers)"; return ;;
        --broker-logger) _ottla_offer "$(_ottla_names brokers)"; return ;;
        --client) :; return ;;
        --client-metrics) _ottla_offer "$(_ottla_names client-metrics)"; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --delete-config) _ottla_offer "$(_ottla_names configs)"; return ;;
        --entity-name) _ottla_offer "$(_ottla_names entities)"; return ;;
        --entity-type) :; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --ip) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --password-file) _ottla_offer_files -f; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --subtract-config) _ottla_offer "$(_ottla_names new-configs)"; compopt -o nospace 2>/dev/null; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --user) _ottla_offer "$(_ottla_names users)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--add-config\n--add-config-file\n--all\n--alter\n--append-config\n--bootstrap-controller\n--bootstrap-server\n--broker\n--broker-defaults\n--broker-logger\n--client\n--client-defaults\n--client-metrics\n--color\n--command-config\n--delete-config\n--describe\n--dry-run\n--entity-default\n--entity-name\n--entity-type\n--group\n--help\n--ip\n--ip-defaults\n--output\n--password-file\n--profile\n--quiet\n--subtract-config\n--timeout\n--topic\n--user\n--user-defaults\n--version\n--yes'
}

_ottla_console_consumer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --decode) _ottla_offer $'auto\nalways\nnever'; return ;;
        --filter-header) :; return ;;
        --filter-key) :; return ;;
        --filter-value) :; return ;;
        --format) :; return ;;
        --formatter) :; return ;;
        --formatter-config) _ottla_offer_files -f; return ;;
        --formatter-property) _ottla_offer "$(_ottla_names formatter-properties)"; compopt -o nospace 2>/dev/null; return ;;
        --from) :; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --include) :; return ;;
        --isolation-level) :; return ;;
        --key-deserializer) :; return ;;
        --key-message) :; return ;;
        --key-schema) _ottla_offer_files -f; return ;;
        --max-messages) :; return ;;
        --offset) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --schema-path) _ottla_offer_files -d; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --tail) :; return ;;
        --timeout-ms) :; return ;;
        --to) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --value-deserializer) :; return ;;
        --value-message) :; return ;;
        --value-schema) _ottla_offer_files -f; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--command-property\n--decode\n--exit-at-end\n--filter-header\n--filter-key\n--filter-value\n--format\n--formatter\n--formatter-config\n--formatter-property\n--from\n--from-beginning\n--group\n--help\n--include\n--isolation-level\n--key-deserializer\n--key-message\n--key-schema\n--max-messages\n--offset\n--output\n--partition\n--profile\n--quiet\n--schema-path\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--skip-message-on-error\n--tail\n--timeout-ms\n--to\n--topic\n--value-deserializer\n--value-message\n--value-schema\n--version\n--yes'
}

_ottla_console_producer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --batch-size) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --compression-codec) [[ $cur != -* ]] && { _ottla_offer $'none\ngzip\nsnappy\nlz4\nzstd'; return; } ;;
        --format) :; return ;;
        --header) :; return ;;
        --input) _ottla_offer $'lines\njson'; return ;;
        --key) :; return ;;
        --key-message) :; return ;;
        --key-schema) _ottla_offer_files -f; return ;;
        --key-schema-id) :; return ;;
        --key-schema-version) :; return ;;
        --key-subject) :; return ;;
        --max-block-ms) :; return ;;
        --max-memory-bytes) :; return ;;
        --message-send-max-retries) :; return ;;
        --metadata-expiry-ms) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --reader-config) _ottla_offer_files -f; return ;;
        --reader-property) _ottla_offer "$(_ottla_names reader-properties)"; compopt -o nospace 2>/dev/null; return ;;
        --request-required-acks) _ottla_offer $'all\n1'; return ;;
        --request-timeout-ms) :; return ;;
        --retry-backoff-ms) :; return ;;
        --schema-path) _ottla_offer_files -d; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --socket-buffer-size) :; return ;;
        --timeout) :; return ;;
        --timestamp) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --value-message) :; return ;;
        --value-schema) _ottla_offer_files -f; return ;;
        --value-schema-id) :; return ;;
        --value-schema-version) :; return ;;
        --value-subject) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bare\n--batch-size\n--bootstrap-server\n--color\n--command-config\n--command-property\n--compression-codec\n--format\n--header\n--help\n--input\n--key\n--key-message\n--key-schema\n--key-schema-id\n--key-schema-version\n--key-subject\n--max-block-ms\n--max-memory-bytes\n--message-send-max-retries\n--metadata-expiry-ms\n--no-register\n--output\n--partition\n--profile\n--quiet\n--reader-config\n--reader-property\n--repartition\n--request-required-acks\n--request-timeout-ms\n--retry-backoff-ms\n--schema-path\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--socket-buffer-size\n--sync\n--timeout\n--timestamp\n--tombstone\n--topic\n--value-message\n--value-schema\n--value-schema-id\n--value-schema-version\n--value-subject\n--version\n--yes'
}

_ottla_console_share_consumer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --decode) _ottla_offer $'auto\nalways\nnever'; return ;;
        --format) :; return ;;
        --formatter) :; return ;;
        --formatter-config) _ottla_offer_files -f; return ;;
        --formatter-property) _ottla_offer "$(_ottla_names formatter-properties)"; compopt -o nospace 2>/dev/null; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --key-deserializer) :; return ;;
        --key-message) :; return ;;
        --key-schema) _ottla_offer_files -f; return ;;
        --max-messages) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --schema-path) _ottla_offer_files -d; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --timeout-ms) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --value-deserializer) :; return ;;
        --value-message) :; return ;;
        --value-schema) _ottla_offer_files -f; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--command-property\n--decode\n--format\n--formatter\n--formatter-config\n--formatter-property\n--group\n--help\n--key-deserializer\n--key-message\n--key-schema\n--max-messages\n--output\n--profile\n--quiet\n--reject\n--reject-message-on-error\n--release\n--schema-path\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--timeout-ms\n--topic\n--value-deserializer\n--value-message\n--value-schema\n--version\n--yes'
}

_ottla_consumer_groups() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --by-duration) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --from-file) _ottla_offer_files -f; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --shift-by) :; return ;;
        --state) [[ $cur != -* ]] && { _ottla_offer $'Stable\nEmpty\nPreparingRebalance\nCompletingRebalance\nDead'; return; } ;;
        --timeout) :; return ;;
        --to-datetime) :; return ;;
        --to-offset) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --type) [[ $cur != -* ]] && { _ottla_offer $'classic\nconsumer'; return; } ;;
        --validate-regex) :; return ;;
        --watch) [[ $cur != -* ]] && { :; return; } ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--all-groups\n--all-topics\n--bootstrap-server\n--by-duration\n--color\n--command-config\n--delete\n--delete-offsets\n--describe\n--dry-run\n--execute\n--export\n--from-file\n--group\n--help\n--list\n--members\n--offsets\n--output\n--profile\n--quiet\n--reset-offsets\n--shift-by\n--state\n--timeout\n--to-current\n--to-datetime\n--to-earliest\n--to-latest\n--to-offset\n--topic\n--type\n--validate-regex\n--verbose\n--version\n--watch\n--yes'
}

_ottla_consumer_perf_test() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --date-format) :; return ;;
        --fetch-size) :; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --include) :; return ;;
        --num-records) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --reporting-interval) :; return ;;
        --socket-buffer-size) :; return ;;
        --timeout) [[ $cur != -* ]] && { :; return; } ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--command-property\n--date-format\n--fetch-size\n--from-latest\n--group\n--help\n--hide-header\n--include\n--num-records\n--output\n--print-metrics\n--profile\n--quiet\n--reporting-interval\n--show-detailed-stats\n--socket-buffer-size\n--timeout\n--topic\n--version\n--yes'
}

_ottla_delegation_tokens() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --expiry-time-period) [[ $cur != -* ]] && { :; return; } ;;
        --hmac) [[ $cur != -* ]] && { :; return; } ;;
        --max-life-time-period) [[ $cur != -* ]] && { :; return; } ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --owner-principal) [[ $cur != -* ]] && { :; return; } ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --renew-time-period) [[ $cur != -* ]] && { :; return; } ;;
        --renewer-principal) [[ $cur != -* ]] && { :; return; } ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--create\n--describe\n--expire\n--expiry-time-period\n--help\n--hmac\n--max-life-time-period\n--output\n--owner-principal\n--profile\n--quiet\n--renew\n--renew-time-period\n--renewer-principal\n--timeout\n--version\n--yes'
}

_ottla_delete_records() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --before-offset) :; return ;;
        --before-time) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --offset-json-file) _ottla_offer_files -f; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partitions) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--all\n--before-offset\n--before-time\n--bootstrap-server\n--color\n--command-config\n--dry-run\n--help\n--offset-json-file\n--output\n--partitions\n--profile\n--quiet\n--timeout\n--topic\n--version\n--yes'
}

_ottla_dump_log() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --files) _ottla_offer_files -f; return ;;
        --key-decoder-class) [[ $cur != -* ]] && { :; return; } ;;
        --max-bytes) :; return ;;
        --max-message-size) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --timeout) :; return ;;
        --value-decoder-class) [[ $cur != -* ]] && { :; return; } ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--cluster-metadata-decoder\n--color\n--deep-iteration\n--files\n--help\n--index-sanity-check\n--key-decoder-class\n--max-bytes\n--max-message-size\n--offsets-decoder\n--output\n--print-data-log\n--quiet\n--remote-log-metadata-decoder\n--share-group-state-decoder\n--skip-record-metadata\n--timeout\n--transaction-log-decoder\n--value-decoder-class\n--verify-index-only\n--version\n--yes'
}

_ottla_e2e_latency() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --num-headers) [[ $cur != -* ]] && { :; return; } ;;
        --num-records) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --producer-acks) _ottla_offer $'all\n1'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --record-header-key-size) [[ $cur != -* ]] && { :; return; } ;;
        --record-header-size) [[ $cur != -* ]] && { :; return; } ;;
        --record-key-size) [[ $cur != -* ]] && { :; return; } ;;
        --record-size) :; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { :; return; }
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--help\n--num-headers\n--num-records\n--output\n--producer-acks\n--profile\n--quiet\n--record-header-key-size\n--record-header-size\n--record-key-size\n--record-size\n--timeout\n--topic\n--version\n--yes'
}

_ottla_environment() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer_files -f; return; }
    _ottla_offer $''
}

_ottla_features() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-controller) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --feature) :; return ;;
        --metadata) :; return ;;
        --node-id) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --release-version) :; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer $'describe\nupgrade\ndowngrade\ndisable\nversion-mapping\nfeature-dependencies'; return; }
    _ottla_offer $'--bootstrap-controller\n--bootstrap-server\n--color\n--command-config\n--dry-run\n--feature\n--help\n--metadata\n--node-id\n--output\n--profile\n--quiet\n--release-version\n--timeout\n--unsafe\n--version\n--yes'
}

_ottla_get_offsets() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partitions) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --time) :; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --topic-partitions) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--exclude-internal-topics\n--help\n--output\n--partitions\n--profile\n--quiet\n--time\n--timeout\n--topic\n--topic-partitions\n--version\n--yes'
}

_ottla_groups() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --group-type) _ottla_offer $'classic\nconsumer\nshare\nstreams'; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --protocol) :; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--consumer\n--group-type\n--help\n--list\n--output\n--profile\n--protocol\n--quiet\n--share\n--streams\n--timeout\n--version\n--yes'
}

_ottla_health() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --can-stop) _ottla_offer "$(_ottla_names brokers)"; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --timeout) :; return ;;
        --wait) [[ $cur != -* ]] && { :; return; } ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--can-stop\n--color\n--command-config\n--fail-on-warning\n--help\n--output\n--profile\n--quiet\n--timeout\n--version\n--wait\n--yes'
}

_ottla_json_schema_console_consumer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --decode) _ottla_offer $'auto\nalways\nnever'; return ;;
        --filter-header) :; return ;;
        --filter-key) :; return ;;
        --filter-value) :; return ;;
        --format) :; return ;;
        --formatter) :; return ;;
        --formatter-config) _ottla_offer_files -f; return ;;
        --formatter-property) _ottla_offer "$(_ottla_names formatter-properties)"; compopt -o nospace 2>/dev/null; return ;;
        --from) :; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --include) :; return ;;
        --isolation-level) :; return ;;
        --key-deserializer) :; return ;;
        --key-message) :; return ;;
        --key-schema) _ottla_offer_files -f; return ;;
        --max-messages) :; return ;;
        --offset) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --schema-path) _ottla_offer_files -d; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --tail) :; return ;;
        --timeout-ms) :; return ;;
        --to) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --value-deserializer) :; return ;;
        --value-message) :; return ;;
        --value-schema) _ottla_offer_files -f; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--command-property\n--decode\n--exit-at-end\n--filter-header\n--filter-key\n--filter-value\n--format\n--formatter\n--formatter-config\n--formatter-property\n--from\n--from-beginning\n--group\n--help\n--include\n--isolation-level\n--key-deserializer\n--key-message\n--key-schema\n--max-messages\n--offset\n--output\n--partition\n--profile\n--quiet\n--schema-path\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--skip-message-on-error\n--tail\n--timeout-ms\n--to\n--topic\n--value-deserializer\n--value-message\n--value-schema\n--version\n--yes'
}

_ottla_json_schema_console_producer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --batch-size) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --compression-codec) [[ $cur != -* ]] && { _ottla_offer $'none\ngzip\nsnappy\nlz4\nzstd'; return; } ;;
        --format) :; return ;;
        --header) :; return ;;
        --input) _ottla_offer $'lines\njson'; return ;;
        --key) :; return ;;
        --key-message) :; return ;;
        --key-schema) _ottla_offer_files -f; return ;;
        --key-schema-id) :; return ;;
        --key-schema-version) :; return ;;
        --key-subject) :; return ;;
        --max-block-ms) :; return ;;
        --max-memory-bytes) :; return ;;
        --message-send-max-retries) :; return ;;
        --metadata-expiry-ms) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --reader-config) _ottla_offer_files -f; return ;;
        --reader-property) _ottla_offer "$(_ottla_names reader-properties)"; compopt -o nospace 2>/dev/null; return ;;
        --request-required-acks) _ottla_offer $'all\n1'; return ;;
        --request-timeout-ms) :; return ;;
        --retry-backoff-ms) :; return ;;
        --schema-path) _ottla_offer_files -d; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --socket-buffer-size) :; return ;;
        --timeout) :; return ;;
        --timestamp) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --value-message) :; return ;;
        --value-schema) _ottla_offer_files -f; return ;;
        --value-schema-id) :; return ;;
        --value-schema-version) :; return ;;
        --value-subject) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bare\n--batch-size\n--bootstrap-server\n--color\n--command-config\n--command-property\n--compression-codec\n--format\n--header\n--help\n--input\n--key\n--key-message\n--key-schema\n--key-schema-id\n--key-schema-version\n--key-subject\n--max-block-ms\n--max-memory-bytes\n--message-send-max-retries\n--metadata-expiry-ms\n--no-register\n--output\n--partition\n--profile\n--quiet\n--reader-config\n--reader-property\n--repartition\n--request-required-acks\n--request-timeout-ms\n--retry-backoff-ms\n--schema-path\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--socket-buffer-size\n--sync\n--timeout\n--timestamp\n--tombstone\n--topic\n--value-message\n--value-schema\n--value-schema-id\n--value-schema-version\n--value-subject\n--version\n--yes'
}

_ottla_leader_election() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --election-type) _ottla_offer $'preferred\nunclean'; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition) :; return ;;
        --path-to-json-file) _ottla_offer_files -f; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--all-topic-partitions\n--bootstrap-server\n--color\n--command-config\n--dry-run\n--election-type\n--help\n--output\n--partition\n--path-to-json-file\n--profile\n--quiet\n--timeout\n--topic\n--version\n--yes'
}

_ottla_links() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer_files -d; return; }
    _ottla_offer $''
}

_ottla_log_dirs() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --broker-list) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --timeout) :; return ;;
        --topic-list) _ottla_offer "$(_ottla_names topics)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--broker-list\n--color\n--command-config\n--describe\n--help\n--output\n--profile\n--quiet\n--timeout\n--topic-list\n--version\n--yes'
}

_ottla_metadata_quorum() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-controller) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --controller-directory-id) :; return ;;
        --controller-id) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer $'describe\nadd-controller\nremove-controller'; return; }
    _ottla_offer $'--bootstrap-controller\n--bootstrap-server\n--color\n--command-config\n--controller-directory-id\n--controller-id\n--dry-run\n--force\n--help\n--human-readable\n--output\n--profile\n--quiet\n--replication\n--status\n--timeout\n--version\n--yes'
}

_ottla_metadata_shell() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --snapshot) :; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { :; return; }
    _ottla_offer $'--color\n--help\n--output\n--quiet\n--snapshot\n--timeout\n--version\n--yes'
}

_ottla_producer_perf_test() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --num-records) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --payload-delimiter) :; return ;;
        --payload-file) _ottla_offer_files -f; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --record-key-size) :; return ;;
        --record-size) :; return ;;
        --reporting-interval) :; return ;;
        --throughput) :; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --transaction-duration-ms) :; return ;;
        --transactional-id) :; return ;;
        --warmup-records) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--command-property\n--help\n--num-records\n--output\n--payload-delimiter\n--payload-file\n--payload-monotonic\n--print-metrics\n--profile\n--quiet\n--record-key-size\n--record-size\n--reporting-interval\n--throughput\n--timeout\n--topic\n--transaction-duration-ms\n--transactional-id\n--version\n--warmup-records\n--yes'
}

_ottla_profile() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer "$(_ottla_names profile-operands)"; return; }
    _ottla_offer $'--ask-first\n--bootstrap-server\n--color\n--command-config\n--command-property\n--help\n--none\n--output\n--profile\n--quiet\n--read-only\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--timeout\n--version\n--yes'
}

_ottla_protobuf_console_consumer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --decode) _ottla_offer $'auto\nalways\nnever'; return ;;
        --filter-header) :; return ;;
        --filter-key) :; return ;;
        --filter-value) :; return ;;
        --format) :; return ;;
        --formatter) :; return ;;
        --formatter-config) _ottla_offer_files -f; return ;;
        --formatter-property) _ottla_offer "$(_ottla_names formatter-properties)"; compopt -o nospace 2>/dev/null; return ;;
        --from) :; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --include) :; return ;;
        --isolation-level) :; return ;;
        --key-deserializer) :; return ;;
        --key-message) :; return ;;
        --key-schema) _ottla_offer_files -f; return ;;
        --max-messages) :; return ;;
        --offset) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --schema-path) _ottla_offer_files -d; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --tail) :; return ;;
        --timeout-ms) :; return ;;
        --to) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --value-deserializer) :; return ;;
        --value-message) :; return ;;
        --value-schema) _ottla_offer_files -f; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--command-property\n--decode\n--exit-at-end\n--filter-header\n--filter-key\n--filter-value\n--format\n--formatter\n--formatter-config\n--formatter-property\n--from\n--from-beginning\n--group\n--help\n--include\n--isolation-level\n--key-deserializer\n--key-message\n--key-schema\n--max-messages\n--offset\n--output\n--partition\n--profile\n--quiet\n--schema-path\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--skip-message-on-error\n--tail\n--timeout-ms\n--to\n--topic\n--value-deserializer\n--value-message\n--value-schema\n--version\n--yes'
}

_ottla_protobuf_console_producer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --batch-size) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --compression-codec) [[ $cur != -* ]] && { _ottla_offer $'none\ngzip\nsnappy\nlz4\nzstd'; return; } ;;
        --format) :; return ;;
        --header) :; return ;;
        --input) _ottla_offer $'lines\njson'; return ;;
        --key) :; return ;;
        --key-message) :; return ;;
        --key-schema) _ottla_offer_files -f; return ;;
        --key-schema-id) :; return ;;
        --key-schema-version) :; return ;;
        --key-subject) :; return ;;
        --max-block-ms) :; return ;;
        --max-memory-bytes) :; return ;;
        --message-send-max-retries) :; return ;;
        --metadata-expiry-ms) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --reader-config) _ottla_offer_files -f; return ;;
        --reader-property) _ottla_offer "$(_ottla_names reader-properties)"; compopt -o nospace 2>/dev/null; return ;;
        --request-required-acks) _ottla_offer $'all\n1'; return ;;
        --request-timeout-ms) :; return ;;
        --retry-backoff-ms) :; return ;;
        --schema-path) _ottla_offer_files -d; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --socket-buffer-size) :; return ;;
        --timeout) :; return ;;
        --timestamp) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --value-message) :; return ;;
        --value-schema) _ottla_offer_files -f; return ;;
        --value-schema-id) :; return ;;
        --value-schema-version) :; return ;;
        --value-subject) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bare\n--batch-size\n--bootstrap-server\n--color\n--command-config\n--command-property\n--compression-codec\n--format\n--header\n--help\n--input\n--key\n--key-message\n--key-schema\n--key-schema-id\n--key-schema-version\n--key-subject\n--max-block-ms\n--max-memory-bytes\n--message-send-max-retries\n--metadata-expiry-ms\n--no-register\n--output\n--partition\n--profile\n--quiet\n--reader-config\n--reader-property\n--repartition\n--request-required-acks\n--request-timeout-ms\n--retry-backoff-ms\n--schema-path\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--socket-buffer-size\n--sync\n--timeout\n--timestamp\n--tombstone\n--topic\n--value-message\n--value-schema\n--value-schema-id\n--value-schema-version\n--value-subject\n--version\n--yes'
}

_ottla_quickstart() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --nodes) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--nodes'
}

_ottla_reassign_partitions() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-controller) :; return ;;
        --bootstrap-server) :; return ;;
        --broker-list) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --reassignment-json-file) _ottla_offer_files -f; return ;;
        --remove-broker) :; return ;;
        --replica-alter-log-dirs-throttle) :; return ;;
        --replication-factor) :; return ;;
        --throttle) :; return ;;
        --timeout) :; return ;;
        --to-brokers) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --topics-to-move-json-file) _ottla_offer_files -f; return ;;
        --watch) [[ $cur != -* ]] && { :; return; } ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--additional\n--bootstrap-controller\n--bootstrap-server\n--broker-list\n--cancel\n--color\n--command-config\n--disable-rack-aware\n--disallow-replication-factor-change\n--dry-run\n--execute\n--generate\n--help\n--list\n--output\n--preserve-throttles\n--profile\n--quiet\n--reassignment-json-file\n--remove-broker\n--replica-alter-log-dirs-throttle\n--replication-factor\n--throttle\n--timeout\n--to-brokers\n--topic\n--topics-to-move-json-file\n--verify\n--version\n--watch\n--yes'
}

_ottla_replica_verification() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --broker-list) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --fetch-size) :; return ;;
        --max-wait-ms) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --report-interval-ms) :; return ;;
        --time) :; return ;;
        --timeout) :; return ;;
        --topics-include) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--broker-list\n--color\n--command-config\n--exit-at-end\n--fetch-size\n--help\n--max-wait-ms\n--output\n--profile\n--quiet\n--report-interval-ms\n--time\n--timeout\n--topics-include\n--version\n--yes'
}

_ottla_run_class() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { :; return; }
    _ottla_offer $'--color\n--help\n--output\n--quiet\n--timeout\n--version\n--yes'
}

_ottla_schema_registry() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --listeners) :; return ;;
        --log-format) _ottla_offer $'text\njson'; return ;;
        --override) :; return ;;
        --port) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer_files -f; return; }
    _ottla_offer $'--bootstrap-server\n--from-environment\n--listeners\n--log-format\n--override\n--port\n--until-stdin-ends'
}

_ottla_schema_registry_start() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer_files -f; return; }
    _ottla_offer $'--color\n--daemon\n--help\n--output\n--quiet\n--timeout\n--version\n--yes'
}

_ottla_schema_registry_stop() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--color\n--help\n--output\n--quiet\n--timeout\n--version\n--yes'
}

_ottla_schemas() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --against) _ottla_offer_files -f; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --format) _ottla_offer $'avro\nprotobuf\njson'; return ;;
        --id) :; return ;;
        --include) _ottla_offer_files -d; return ;;
        --level) _ottla_offer $'NONE\nBACKWARD\nBACKWARD_TRANSITIVE\nFORWARD\nFORWARD_TRANSITIVE\nFULL\nFULL_TRANSITIVE'; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --prefix) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --reference) :; return ;;
        --schema-registry) :; return ;;
        --schema-registry-ca) _ottla_offer_files -f; return ;;
        --schema-registry-password-file) _ottla_offer_files -f; return ;;
        --schema-registry-user) :; return ;;
        --set) _ottla_offer $'READWRITE\nREADONLY\nREADONLY_OVERRIDE\nIMPORT'; return ;;
        --subject) _ottla_offer "$(_ottla_names subjects)"; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer "$(_ottla_names schemas-operands)"; return; }
    _ottla_offer $'--against\n--allow-new\n--color\n--command-config\n--deleted\n--dry-run\n--force\n--format\n--global\n--help\n--id\n--include\n--level\n--normalize\n--output\n--permanent\n--prefix\n--profile\n--quiet\n--reference\n--reset\n--schema-registry\n--schema-registry-ca\n--schema-registry-password-file\n--schema-registry-user\n--set\n--subject\n--timeout\n--version\n--yes'
}

_ottla_serve() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --config) _ottla_offer_files -f; return ;;
        --data) _ottla_offer_files -d; return ;;
        --listen) :; return ;;
        --log-format) _ottla_offer $'text\njson'; return ;;
        --nodes) :; return ;;
        --override) :; return ;;
        --secure) [[ $cur != -* ]] && { _ottla_offer_files -d; return; } ;;
        --with) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer_files -f; return; }
    _ottla_offer $'--config\n--data\n--ephemeral\n--insecure\n--listen\n--log-format\n--nodes\n--override\n--secure\n--until-stdin-ends\n--with'
}

_ottla_server_start() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --override) :; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer_files -f; return; }
    _ottla_offer $'--color\n--daemon\n--help\n--output\n--override\n--quiet\n--timeout\n--version\n--yes'
}

_ottla_server_stop() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --node-id) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --process-role) :; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--color\n--help\n--node-id\n--output\n--process-role\n--quiet\n--timeout\n--version\n--yes'
}

_ottla_share_consumer_perf_test() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --command-property) :; return ;;
        --date-format) :; return ;;
        --fetch-size) :; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --num-records) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --reporting-interval) :; return ;;
        --socket-buffer-size) :; return ;;
        --threads) :; return ;;
        --timeout) [[ $cur != -* ]] && { :; return; } ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--bootstrap-server\n--color\n--command-config\n--command-property\n--date-format\n--fetch-size\n--group\n--help\n--hide-header\n--num-records\n--output\n--print-metrics\n--profile\n--quiet\n--reporting-interval\n--show-consumer-stats\n--show-detailed-stats\n--socket-buffer-size\n--threads\n--timeout\n--topic\n--version\n--yes'
}

_ottla_share_groups() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --state) [[ $cur != -* ]] && { _ottla_offer $'Stable\nEmpty\nPreparingRebalance\nCompletingRebalance\nDead'; return; } ;;
        --timeout) :; return ;;
        --to-datetime) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--all-groups\n--all-topics\n--bootstrap-server\n--color\n--command-config\n--delete\n--delete-offsets\n--describe\n--dry-run\n--execute\n--group\n--help\n--list\n--members\n--offsets\n--output\n--profile\n--quiet\n--reset-offsets\n--state\n--timeout\n--to-datetime\n--to-earliest\n--to-latest\n--topic\n--verbose\n--version\n--yes'
}

_ottla_storage() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --add-scram) :; return ;;
        --cluster-id) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --config) _ottla_offer_files -f; return ;;
        --feature) :; return ;;
        --initial-controllers) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --release-version) :; return ;;
        --timeout) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer $'info\nformat\nversion-mapping\nfeature-dependencies\nrandom-uuid'; return; }
    _ottla_offer $'--add-scram\n--cluster-id\n--color\n--config\n--feature\n--help\n--ignore-formatted\n--initial-controllers\n--no-initial-controllers\n--output\n--quiet\n--release-version\n--standalone\n--timeout\n--version\n--yes'
}

_ottla_streams_application_reset() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --application-id) _ottla_offer "$(_ottla_names groups)"; return ;;
        --bootstrap-server) :; return ;;
        --by-duration) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --from-file) _ottla_offer_files -f; return ;;
        --input-topics) _ottla_offer "$(_ottla_names topics)"; return ;;
        --internal-topics) _ottla_offer "$(_ottla_names topics)"; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --shift-by) :; return ;;
        --timeout) :; return ;;
        --to-datetime) :; return ;;
        --to-offset) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--application-id\n--bootstrap-server\n--by-duration\n--color\n--command-config\n--dry-run\n--force\n--from-file\n--help\n--input-topics\n--internal-topics\n--output\n--profile\n--quiet\n--shift-by\n--timeout\n--to-datetime\n--to-earliest\n--to-latest\n--to-offset\n--version\n--yes'
}

_ottla_streams_groups() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --by-duration) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --delete-internal-topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --from-file) _ottla_offer_files -f; return ;;
        --group) _ottla_offer "$(_ottla_names groups)"; return ;;
        --input-topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --shift-by) :; return ;;
        --state) [[ $cur != -* ]] && { _ottla_offer $'Stable\nEmpty\nPreparingRebalance\nCompletingRebalance\nDead'; return; } ;;
        --timeout) :; return ;;
        --to-datetime) :; return ;;
        --to-offset) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--all-groups\n--all-input-topics\n--bootstrap-server\n--by-duration\n--color\n--command-config\n--delete\n--delete-all-internal-topics\n--delete-internal-topic\n--delete-offsets\n--describe\n--dry-run\n--execute\n--export\n--from-file\n--group\n--help\n--input-topic\n--list\n--members\n--offsets\n--output\n--profile\n--quiet\n--reset-offsets\n--shift-by\n--state\n--timeout\n--to-current\n--to-datetime\n--to-earliest\n--to-latest\n--to-offset\n--verbose\n--version\n--yes'
}

_ottla_topics() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --config) _ottla_offer "$(_ottla_names topic-configs)"; compopt -o nospace 2>/dev/null; return ;;
        --delete-config) _ottla_offer "$(_ottla_names configs)"; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition-size-limit-per-response) :; return ;;
        --partitions) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --replica-assignment) :; return ;;
        --replication-factor) :; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --topic-id) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--alter\n--at-min-isr-partitions\n--bootstrap-server\n--color\n--command-config\n--config\n--create\n--delete\n--delete-config\n--describe\n--dry-run\n--exclude-internal\n--help\n--if-exists\n--if-not-exists\n--list\n--output\n--partition-size-limit-per-response\n--partitions\n--profile\n--quiet\n--replica-assignment\n--replication-factor\n--timeout\n--topic\n--topic-id\n--topics-with-overrides\n--unavailable-partitions\n--under-min-isr-partitions\n--under-replicated-partitions\n--version\n--yes'
}

_ottla_transactions() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --bootstrap-server) :; return ;;
        --broker-id) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --coordinator-epoch) :; return ;;
        --duration-filter) :; return ;;
        --max-transaction-timeout) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --partition) :; return ;;
        --producer-epoch) :; return ;;
        --producer-id) :; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --start-offset) :; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --transactional-id) :; return ;;
        --transactional-id-pattern) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    [[ $cur != -* ]] && { _ottla_offer $'list\ndescribe\ndescribe-producers\nabort\nfind-hanging\nforceTerminateTransaction\nforce-terminate'; return; }
    _ottla_offer $'--bootstrap-server\n--broker-id\n--color\n--command-config\n--coordinator-epoch\n--dry-run\n--duration-filter\n--help\n--max-transaction-timeout\n--output\n--partition\n--producer-epoch\n--producer-id\n--profile\n--quiet\n--start-offset\n--timeout\n--topic\n--transactional-id\n--transactional-id-pattern\n--version\n--yes'
}

_ottla_verifiable_consumer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --assignment-strategy) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --group-id) :; return ;;
        --group-instance-id) :; return ;;
        --group-protocol) :; return ;;
        --group-remote-assignor) :; return ;;
        --max-messages) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --reset-policy) :; return ;;
        --session-timeout) :; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--assignment-strategy\n--bootstrap-server\n--color\n--command-config\n--enable-autocommit\n--group-id\n--group-instance-id\n--group-protocol\n--group-remote-assignor\n--help\n--max-messages\n--output\n--profile\n--quiet\n--reset-policy\n--session-timeout\n--timeout\n--topic\n--verbose\n--version\n--yes'
}

_ottla_verifiable_producer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --acks) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --max-messages) :; return ;;
        --message-create-time) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --repeating-keys) :; return ;;
        --throughput) :; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
        --value-prefix) :; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--acks\n--bootstrap-server\n--color\n--command-config\n--help\n--max-messages\n--message-create-time\n--output\n--profile\n--quiet\n--repeating-keys\n--throughput\n--timeout\n--topic\n--value-prefix\n--version\n--yes'
}

_ottla_verifiable_share_consumer() {
    local cur flag after_equals quote kept
    _ottla_words
    case $flag in
        --acknowledgement-mode) :; return ;;
        --bootstrap-server) :; return ;;
        --color) _ottla_offer $'auto\nalways\nnever'; return ;;
        --command-config) _ottla_offer_files -f; return ;;
        --group-id) :; return ;;
        --max-messages) :; return ;;
        --offset-reset-strategy) :; return ;;
        --output) _ottla_offer $'plain\ntable\njson'; return ;;
        --profile) _ottla_offer "$(_ottla_names profiles)"; return ;;
        --timeout) :; return ;;
        --topic) _ottla_offer "$(_ottla_names topics)"; return ;;
    esac
    [[ -n $after_equals ]] && return
    _ottla_offer $'--acknowledgement-mode\n--bootstrap-server\n--color\n--command-config\n--group-id\n--help\n--max-messages\n--offset-reset-strategy\n--output\n--profile\n--quiet\n--timeout\n--topic\n--verbose\n--version\n--yes'
}

_ottla() {
    if [[ $COMP_CWORD -eq 1 ]]; then
        local cur=${COMP_WORDS[1]} quote= kept=0
        _ottla_offer $'acls\navro-console-consumer\navro-console-producer\nbroker-api-versions\ncertificates\ncheck\nclient-compatibility\nclient-metrics\ncluster\ncompletion\nconfigs\nconsole-consumer\nconsole-producer\nconsole-share-consumer\nconsumer-groups\nconsumer-perf-test\ndelegation-tokens\ndelete-records\ndump-log\ne2e-latency\nenvironment\nfeatures\nget-offsets\ngroups\nhealth\njson-schema-console-consumer\njson-schema-console-producer\nleader-election\nlinks\nlog-dirs\nmetadata-quorum\nmetadata-shell\nproducer-perf-test\nprofile\nprotobuf-console-consumer\nprotobuf-console-producer\nquickstart\nreassign-partitions\nreplica-verification\nrun-class\nschema-registry\nschema-registry-start\nschema-registry-stop\nschemas\nserve\nserver-start\nserver-stop\nshare-consumer-perf-test\nshare-groups\nstorage\nstreams-application-reset\nstreams-groups\ntopics\ntransactions\nverifiable-consumer\nverifiable-producer\nverifiable-share-consumer'
        return
    fi
    case ${COMP_WORDS[1]} in
        acls|kafka-acls) _ottla_acls ;;
        avro-console-consumer|kafka-avro-console-consumer) _ottla_avro_console_consumer ;;
        avro-console-producer|kafka-avro-console-producer) _ottla_avro_console_producer ;;
        broker-api-versions|kafka-broker-api-versions) _ottla_broker_api_versions ;;
        certificates) _ottla_certificates ;;
        check) _ottla_check ;;
        client-compatibility|kafka-client-compatibility) _ottla_client_compatibility ;;
        client-metrics|kafka-client-metrics) _ottla_client_metrics ;;
        cluster|kafka-cluster) _ottla_cluster ;;
        completion) _ottla_completion ;;
        configs|kafka-configs) _ottla_configs ;;
        console-consumer|kafka-console-consumer) _ottla_console_consumer ;;
        console-producer|kafka-console-producer) _ottla_console_producer ;;
        console-share-consumer|kafka-console-share-consumer) _ottla_console_share_consumer ;;
        consumer-groups|kafka-consumer-groups) _ottla_consumer_groups ;;
        consumer-perf-test|kafka-consumer-perf-test) _ottla_consumer_perf_test ;;
        delegation-tokens|kafka-delegation-tokens) _ottla_delegation_tokens ;;
        delete-records|kafka-delete-records) _ottla_delete_records ;;
        dump-log|kafka-dump-log) _ottla_dump_log ;;
        e2e-latency|kafka-e2e-latency) _ottla_e2e_latency ;;
        environment) _ottla_environment ;;
        features|kafka-features) _ottla_features ;;
        get-offsets|kafka-get-offsets) _ottla_get_offsets ;;
        groups|kafka-groups) _ottla_groups ;;
        health) _ottla_health ;;
        json-schema-console-consumer|kafka-json-schema-console-consumer) _ottla_json_schema_console_consumer ;;
        json-schema-console-producer|kafka-json-schema-console-producer) _ottla_json_schema_console_producer ;;
        leader-election|kafka-leader-election) _ottla_leader_election ;;
        links) _ottla_links ;;
        log-dirs|kafka-log-dirs) _ottla_log_dirs ;;
        metadata-quorum|kafka-metadata-quorum) _ottla_metadata_quorum ;;
        metadata-shell|kafka-metadata-shell) _ottla_metadata_shell ;;
        producer-perf-test|kafka-producer-perf-test) _ottla_producer_perf_test ;;
        profile) _ottla_profile ;;
        protobuf-console-consumer|kafka-protobuf-console-consumer) _ottla_protobuf_console_consumer ;;
        protobuf-console-producer|kafka-protobuf-console-producer) _ottla_protobuf_console_producer ;;
        quickstart) _ottla_quickstart ;;
        reassign-partitions|kafka-reassign-partitions) _ottla_reassign_partitions ;;
        replica-verification|kafka-replica-verification) _ottla_replica_verification ;;
        run-class|kafka-run-class) _ottla_run_class ;;
        schema-registry) _ottla_schema_registry ;;
        schema-registry-start|schema-registry-start) _ottla_schema_registry_start ;;
        schema-registry-stop|schema-registry-stop) _ottla_schema_registry_stop ;;
        schemas) _ottla_schemas ;;
        serve) _ottla_serve ;;
        server-start|kafka-server-start) _ottla_server_start ;;
        server-stop|kafka-server-stop) _ottla_server_stop ;;
        share-consumer-perf-test|kafka-share-consumer-perf-test) _ottla_share_consumer_perf_test ;;
        share-groups|kafka-share-groups) _ottla_share_groups ;;
        storage|kafka-storage) _ottla_storage ;;
        streams-application-reset|kafka-streams-application-reset) _ottla_streams_application_reset ;;
        streams-groups|kafka-streams-groups) _ottla_streams_groups ;;
        topics|kafka-topics) _ottla_topics ;;
        transactions|kafka-transactions) _ottla_transactions ;;
        verifiable-consumer|kafka-verifiable-consumer) _ottla_verifiable_consumer ;;
        verifiable-producer|kafka-verifiable-producer) _ottla_verifiable_producer ;;
        verifiable-share-consumer|kafka-verifiable-share-consumer) _ottla_verifiable_share_consumer ;;
    esac
}

complete -F _ottla ottla
complete -F _ottla_acls kafka-acls kafka-acls.sh
complete -F _ottla_avro_console_consumer kafka-avro-console-consumer kafka-avro-console-consumer.sh
complete -F _ottla_avro_console_producer kafka-avro-console-producer kafka-avro-console-producer.sh
complete -F _ottla_broker_api_versions kafka-broker-api-versions kafka-broker-api-versions.sh
complete -F _ottla_client_compatibility kafka-client-compatibility kafka-client-compatibility.sh
complete -F _ottla_client_metrics kafka-client-metrics kafka-client-metrics.sh
complete -F _ottla_cluster kafka-cluster kafka-cluster.sh
complete -F _ottla_configs kafka-configs kafka-configs.sh
complete -F _ottla_console_consumer kafka-console-consumer kafka-console-consumer.sh
complete -F _ottla_console_producer kafka-console-producer kafka-console-producer.sh
complete -F _ottla_console_share_consumer kafka-console-share-consumer kafka-console-share-consumer.sh
complete -F _ottla_consumer_groups kafka-consumer-groups kafka-consumer-groups.sh
complete -F _ottla_consumer_perf_test kafka-consumer-perf-test kafka-consumer-perf-test.sh
complete -F _ottla_delegation_tokens kafka-delegation-tokens kafka-delegation-tokens.sh
complete -F _ottla_delete_records kafka-delete-records kafka-delete-records.sh
complete -F _ottla_dump_log kafka-dump-log kafka-dump-log.sh
complete -F _ottla_e2e_latency kafka-e2e-latency kafka-e2e-latency.sh
complete -F _ottla_features kafka-features kafka-features.sh
complete -F _ottla_get_offsets kafka-get-offsets kafka-get-offsets.sh
complete -F _ottla_groups kafka-groups kafka-groups.sh
complete -F _ottla_json_schema_console_consumer kafka-json-schema-console-consumer kafka-json-schema-console-consumer.sh
complete -F _ottla_json_schema_console_producer kafka-json-schema-console-producer kafka-json-schema-console-producer.sh
complete -F _ottla_leader_election kafka-leader-election kafka-leader-election.sh
complete -F _ottla_log_dirs kafka-log-dirs kafka-log-dirs.sh
complete -F _ottla_metadata_quorum kafka-metadata-quorum kafka-metadata-quorum.sh
complete -F _ottla_metadata_shell kafka-metadata-shell kafka-metadata-shell.sh
complete -F _ottla_producer_perf_test kafka-producer-perf-test kafka-producer-perf-test.sh
complete -F _ottla_protobuf_console_consumer kafka-protobuf-console-consumer kafka-protobuf-console-consumer.sh
complete -F _ottla_protobuf_console_producer kafka-protobuf-console-producer kafka-protobuf-console-producer.sh
complete -F _ottla_reassign_partitions kafka-reassign-partitions kafka-reassign-partitions.sh
complete -F _ottla_replica_verification kafka-replica-verification kafka-replica-verification.sh
complete -F _ottla_run_class kafka-run-class kafka-run-class.sh
complete -F _ottla_schema_registry_start schema-registry-start schema-registry-start.sh
complete -F _ottla_schema_registry_stop schema-registry-stop schema-registry-stop.sh
complete -F _ottla_server_start kafka-server-start kafka-server-start.sh
complete -F _ottla_server_stop kafka-server-stop kafka-server-stop.sh
complete -F _ottla_share_consumer_perf_test kafka-share-consumer-perf-test kafka-share-consumer-perf-test.sh
complete -F _ottla_share_groups kafka-share-groups kafka-share-groups.sh
complete -F _ottla_storage kafka-storage kafka-storage.sh
complete -F _ottla_streams_application_reset kafka-streams-application-reset kafka-streams-application-reset.sh
complete -F _ottla_streams_groups kafka-streams-groups kafka-streams-groups.sh
complete -F _ottla_topics kafka-topics kafka-topics.sh
complete -F _ottla_transactions kafka-transactions kafka-transactions.sh
complete -F _ottla_verifiable_consumer kafka-verifiable-consumer kafka-verifiable-consumer.sh
complete -F _ottla_verifiable_producer kafka-verifiable-producer kafka-verifiable-producer.sh
complete -F _ottla_verifiable_share_consumer kafka-verifiable-share-consumer kafka-verifiable-share-consumer.sh
