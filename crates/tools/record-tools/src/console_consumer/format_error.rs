//! The error of the deserializers, filters and formatters.

use ottla_cli::exit::Failure;

use crate::to_print::PrintableRecord;

/// Why a record cannot be printed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct FormatError(String);

impl FormatError {
    pub(crate) fn new(message: String) -> FormatError {
        FormatError(message)
    }
}

/// Returns the error for a record that cannot be printed, with its offset and partition.
pub(crate) fn with_record_position(
    record: &PrintableRecord<'_>,
    error: FormatError,
) -> anyhow::Error {
    let position = format!(
        "the record at offset {} of {}-{} cannot be printed",
        record.offset, record.topic, record.partition
    );
    let cause = Failure::new(format!("{position}: {error}"))
        .with_java_exception("org.apache.kafka.common.errors.SerializationException".to_owned());

    anyhow::Error::from(cause).context(error).context(position)
}
