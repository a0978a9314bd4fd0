//! Defines the flags and the help of `kafka-console-producer`.

use clap::{Arg, Command};
use ottla_cli::args::{self, connection_args, file, flag, optional_value, value};

use super::{generate, schemas, serializers};
use crate::partitioner_flag;

const READER_PROPERTY_HELP: &str = "Set a line reader property. Can be repeated. \
     The properties and their defaults:\n  \
     parse.key=false            a line is key, separator, value\n  \
     key.separator=\\t\n  \
     parse.headers=false        headers come first: h1:v1,h2:v2\n  \
     headers.delimiter=\\t       ends the headers\n  \
     headers.separator=,        between two headers; a regular expression\n  \
     headers.key.separator=:\n  \
     null.marker=               this text stands for null, as a key, value or header value\n  \
     ignore.error=false         true: a line without separators is a value";

pub(super) fn command() -> Command {
    let command = args::command("kafka-console-producer", "Send records to a topic")
        .long_about(
            "Send records to a Kafka topic. By default, each line of standard input becomes one \
             record. Use --file to send whole files, --input values for JSON documents and arrays, \
             --input csv for spreadsheets, and --input json to import the consumer's JSON \
             output.\n\nA regular file of CSV or JSON is validated before its first record is \
             sent. In a pipe or in plain lines, the records before an invalid one are still sent. \
             The error names its line. The command waits for the brokers to acknowledge all \
             records, and fails if any of them was not delivered.",
        )
        .args(connection_args())
        .next_help_heading("Records")
        .args(record_args())
        .args(serializers::args())
        .next_help_heading("Test data")
        .args(generate::args())
        .next_help_heading("Schemas")
        .args(schemas::args())
        .next_help_heading("Producer")
        .args(producer_args())
        .next_help_heading("Connection")
        .args([
            value(
                "command-property",
                "NAME=VALUE",
                "Set a producer property (also -X)",
            )
            .long_help("Set a producer property. Overrides --command-config. Can be repeated"),
            value(
                "producer-property",
                "NAME=VALUE",
                "Deprecated alias for --command-property",
            )
            .hide(true),
            file("producer.config", "Deprecated alias for --command-config").hide(true),
        ])
        .after_help(
            "Examples:\n  kafka-console-producer --bootstrap-server localhost:9092 --topic orders \
             < orders.txt\n  kafka-console-producer --bootstrap-server localhost:9092 --topic \
             orders --file order.json\n  kafka-console-producer --bootstrap-server localhost:9092 \
             --topic orders --input csv --key-field id < orders.csv\n  kafka-console-producer \
             --bootstrap-server localhost:9092 --topic orders --reader-property \
             parse.key=true\n  kafka-console-producer --bootstrap-server localhost:9092 --topic \
             orders --schema-registry http://localhost:8081\n  kafka-console-producer \
             --bootstrap-server localhost:9092 --topic orders --key 17 --tombstone",
        );

    args::with_general_args(command)
}

fn record_args() -> Vec<Arg> {
    vec![
        value("topic", "TOPIC", "Topic to send to").long_help(
            "Topic to send to. With --input json, it overrides the topic in each record",
        ),
        file("file", "Send a file as one record").long_help(
            "Send a file as one record. Can be repeated; '-' is standard input. With --input \
             or --delimiter, the file is split into records instead",
        ),
        value(
            "input",
            "FORMAT",
            "Input format: lines, values (JSON), csv or json",
        )
        .value_parser(["lines", "values", "csv", "json"])
        .long_help(
            "Input format: lines, values (JSON), csv or json. 'lines' sends each line. \
             'values' sends each JSON document, or each element of an array. 'csv' sends each \
             row as a JSON object of strings, unless a schema gives the types. 'json' imports \
             the output of the consumer's --output json: objects with a value, and optionally \
             a key, headers, topic, partition and timestamp [default: lines]",
        ),
        value(
            "delimiter",
            "TEXT",
            "Split records at this text instead of newlines",
        )
        .long_help(
            "Split records at this text instead of newlines. Accepts escapes such as \\n, \\t, \
             \\0 and \\x1e. With --input csv, it sets the column separator, which is otherwise \
             the comma, semicolon, tab or | of the header",
        ),
        args::encoding("the input"),
        value(
            "key-field",
            "FIELD",
            "Use this JSON field or CSV column as the key",
        )
        .long_help(
            "Use this JSON field or CSV column as the key. Use dots for nested fields, as in \
             customer.id. A record without it is an error",
        ),
        value("header-line", "N", "Line number of the CSV header").long_help(
            "Line number of the CSV header. Earlier lines, such as a title, are skipped \
             [default: the first line with text]",
        ),
        value("columns", "NAMES", "Column names for CSV without a header").long_help(
            "Column names for CSV without a header, as in id,name,city. With --header-line, \
             they replace the names on that line",
        ),
        flag("dry-run", "Print the records instead of sending them").long_help(
            "Print the records instead of sending them. No topic is created and no schema is \
             registered",
        ),
        value(
            "reader-property",
            "NAME=VALUE",
            "Set a line reader property, such as parse.key=true",
        )
        .long_help(READER_PROPERTY_HELP),
        file("reader-config", "Read line reader properties from a file").long_help(
            "Read line reader properties from a file. --reader-property takes precedence",
        ),
        value(
            "format",
            "TEMPLATE",
            "Parse lines with a template, such as '%k:%s'",
        )
        .long_help(
            "Parse lines with a template, such as '%k:%s'. The tokens are those of kcat -f: %s \
             value, %k key, %h headers (a=1,b=2), %t topic, %p partition, %T or %d timestamp \
             in milliseconds or as text; %o is ignored. A field ends at the text that follows it \
             in the template",
        ),
        value("key", "KEY", "Key for all records"),
        value("header", "NAME:VALUE", "Add a header to all records")
            .long_help("Add a header to all records. Can be repeated"),
        flag("tombstone", "Delete keys by sending null values").long_help(
            "Delete keys by sending null values. Each input line is a key. With --key, only \
             that key is deleted and no input is read. Unless --partition or --partitioner is \
             given, a tombstone goes to every partition that may have its key",
        ),
        value("partition", "N", "Send all records to this partition")
            .long_help("Send all records to this partition [default: chosen by the partitioner]"),
        partitioner_flag::arg(
            "Hash that chooses the partition of a key",
            "the one that fits the topic's keys in 'ottla produce', otherwise murmur2",
        ),
        flag("repartition", "Ignore the partitions in --input json").long_help(
            "Ignore the partitions in --input json. The partitioner chooses them by key \
             instead",
        ),
        flag("keep-partitions", "Keep the partitions in --input json").long_help(
            "Keep the partitions in --input json, even if the topic has their keys in other \
             partitions. Without this flag, such an import stops",
        ),
        flag(
            "print-offsets",
            "Print the partition and offset of each record",
        )
        .long_help(
            "Print the partition and offset of each record. The lines have the form \
             TOPIC:PARTITION:OFFSET and the order of the input. With --output json, they are \
             objects that also have the input line and the timestamp",
        ),
        value("rate", "RECORDS/S", "Records to send per second").long_help(
            "Records to send per second, from any input [default: unlimited, or 10 for --generate \
             without --count]",
        ),
        value("timestamp", "TIME", "Timestamp for all records").long_help(
            "Timestamp for all records. Accepts epoch milliseconds, a date and time, or a \
             relative time such as -2h [default: now]",
        ),
        flag(
            "allow-cleanup",
            "Send records that the topic's retention will remove",
        ),
        value(
            "config",
            "NAME=VALUE",
            "Set a config of a new topic. Can be repeated",
        ),
        value(
            "line-reader",
            "CLASS",
            "Kafka or Confluent line reader class",
        )
        .hide(true),
        value(
            "property",
            "NAME=VALUE",
            "Deprecated alias for --reader-property",
        )
        .hide(true),
    ]
}

fn producer_args() -> Vec<Arg> {
    vec![
        flag("sync", "Wait for each record before sending the next"),
        value(
            "request-required-acks",
            "ACKS",
            "Required acknowledgements: all, 1 or 0 (acks)",
        ),
        optional_value(
            "compression-codec",
            "CODEC",
            "Compress with gzip, snappy, lz4, zstd or none",
        )
        .long_help(
            "Compress with gzip, snappy, lz4, zstd or none. Without a value, gzip is used \
             (compression.type)",
        ),
        value(
            "batch-size",
            "BYTES",
            "Maximum batch size per partition (batch.size)",
        ),
        value(
            "timeout",
            "MS",
            "Time to wait for a batch to fill (linger.ms)",
        )
        .long_help(
            "Time to wait for a batch to fill, in milliseconds (linger.ms). A duration with a \
             unit, such as 5s, limits the wait for the cluster instead (max.block.ms)",
        ),
        value(
            "message-send-max-retries",
            "N",
            "Number of retries for a failed request (retries)",
        ),
        value(
            "retry-backoff-ms",
            "MS",
            "Delay between retries (retry.backoff.ms)",
        ),
        value(
            "request-timeout-ms",
            "MS",
            "Request timeout (request.timeout.ms)",
        ),
        value(
            "max-block-ms",
            "MS",
            "Timeout for metadata and buffer space (max.block.ms)",
        ),
        value(
            "max-memory-bytes",
            "BYTES",
            "Buffer size for unsent records (buffer.memory)",
        ),
        value(
            "metadata-expiry-ms",
            "MS",
            "Metadata refresh interval (metadata.max.age.ms)",
        ),
        value(
            "socket-buffer-size",
            "BYTES",
            "TCP send buffer size (send.buffer.bytes)",
        ),
        value(
            "max-partition-memory-bytes",
            "BYTES",
            "Deprecated alias for --batch-size",
        )
        .hide(true),
    ]
}
