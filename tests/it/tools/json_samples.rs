//! Compares a command's JSON with the sample in its `--help`.

use serde_json::Value;
use test_support::programs::{output_of, program};

/// Returns the `--help` of a command such as `ottla topics list`.
pub(crate) fn help_of(command: &str) -> String {
    let mut words = command.split(' ');
    output_of(
        program(words.next().expect("a name"))
            .args(words)
            .arg("--help"),
    )
}

/// Returns the sample in a help text, if it has one.
pub(crate) fn sample_in(help: &str) -> Option<Value> {
    let paragraph = help.split("\n\n").find(|paragraph| {
        paragraph.starts_with("With --output json") && paragraph.contains("\n  {")
    })?;
    let start = paragraph.find('{')?;
    Some(serde_json::from_str(&paragraph[start..]).expect(paragraph))
}

/// Asserts that one of the objects in `output` has exactly the fields and types of the sample in
/// the command's help, and that the help says whether they are in an array.
#[track_caller]
pub(crate) fn assert_matches_sample(command: &str, output: &str) {
    let help = help_of(command);
    let sample = sample_in(&help).unwrap_or_else(|| panic!("{command} has no sample"));
    let is_array = help
        .replace('\n', " ")
        .contains("prints an array of objects such as");

    let mut documents = serde_json::Deserializer::from_str(output).into_iter::<Value>();
    let matches = documents.any(|document| match document.expect(output) {
        Value::Array(items) => is_array && items.iter().any(|item| has_shape(item, &sample)),
        document => !is_array && has_shape(&document, &sample),
    });
    assert!(
        matches,
        "update {command} in crates/tools/cli/src/help/samples.txt:\n{sample}\n{output}"
    );
}

/// A null fits any type. A sample shows at most one item of an array.
fn has_shape(real: &Value, sample: &Value) -> bool {
    match (real, sample) {
        (Value::Null, _) | (_, Value::Null) => true,
        (Value::Object(real), Value::Object(sample)) => {
            let has_field = |(name, value): (&String, &Value)| {
                real.get(name).is_some_and(|real| has_shape(real, value))
            };
            real.len() == sample.len() && sample.iter().all(has_field)
        }
        (Value::Array(real), Value::Array(sample)) => sample
            .iter()
            .all(|sample| real.iter().any(|real| has_shape(real, sample))),
        _ => std::mem::discriminant(real) == std::mem::discriminant(sample),
    }
}
