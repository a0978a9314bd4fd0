//! Lists what `KAFKA_CLI_COMPAT` and the name `ottla produce` change in this tool. The other files
//! read these settings instead. The session applies what all tools share, such as the error format.

/// The points in which this tool differs from Kafka's.
#[derive(Clone, Copy, Debug)]
pub(super) struct Behavior {
    /// Whether missing flags take the defaults of Kafka's tool instead of the client's.
    pub(super) uses_kafka_defaults: bool,
    /// Whether a `headers.separator` of one character, such as `|`, is a regular expression too.
    pub(super) always_splits_headers_by_regex: bool,
    /// Whether bytes that are not UTF-8 become U+FFFD instead of being sent as they are.
    pub(super) replaces_invalid_utf8: bool,
    /// Whether lines are converted to plain UTF-8 if the input starts with a byte order mark.
    pub(super) decodes_marked_text: bool,
    /// Whether an empty line is skipped instead of being sent as an empty value.
    pub(super) skips_empty_lines: bool,
    /// Whether to skip what text editors add to lines with fields: a byte order mark, and empty
    /// lines that do not parse.
    pub(super) skips_editor_artifacts: bool,
    /// Whether the topic and partition are checked before a record is sent. Otherwise the producer
    /// waits for them to appear.
    pub(super) checks_destination: bool,
    /// Whether a regular file is validated before its first record is sent.
    pub(super) validates_files: bool,

    /// Whether a terminal gets line editing, a progress line and a summary.
    pub(super) adapts_to_terminal: bool,
    /// Whether deprecation notices go to standard output instead of standard error.
    pub(super) prints_deprecations_to_stdout: bool,
    /// Whether to warn about unknown reader properties and input that seems to have another format,
    /// and to show the expected form of a line that lacks a separator.
    pub(super) explains_mistakes: bool,
    /// Whether such a property is an error instead.
    pub(super) refuses_mistakes: bool,
    /// Whether an undelivered record makes the exit code 1.
    pub(super) fails_if_undelivered: bool,
}

impl Behavior {
    pub(super) fn new(compat: bool, is_short: bool) -> Behavior {
        Behavior {
            uses_kafka_defaults: compat,
            always_splits_headers_by_regex: compat,
            replaces_invalid_utf8: compat,
            decodes_marked_text: is_short,
            skips_empty_lines: is_short,
            skips_editor_artifacts: !compat,
            checks_destination: !compat,
            validates_files: !compat,
            adapts_to_terminal: !compat,
            prints_deprecations_to_stdout: compat,
            explains_mistakes: !compat,
            refuses_mistakes: is_short,
            fails_if_undelivered: !compat,
        }
    }
}
