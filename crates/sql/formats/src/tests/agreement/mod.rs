//! Cross-checks ottla's serdes: what one writes, all others read unchanged or reject by field name.
//!
//! Each result is compared with the generated value, never with another serde's output.
//! `PROPTEST_RNG_SEED` and `PROPTEST_CASES` set the seed and the number of schemas.

mod generator;
mod json;
mod model;
mod notation;
mod parts;
mod schemas;
mod serializers;
mod typed;

use std::collections::BTreeMap;

use self::generator::{FIELD_PREFIX, Generator};
use self::model::{Case, Datum, Dialect};
use self::parts::{Discrepancy, SerdesUnderTest};

const VALUES_PER_SCHEMA: usize = 8;

#[derive(Default)]
struct Tally {
    attempts: usize,
    refusals: usize,
}

#[derive(Default)]
struct Results {
    tallies: BTreeMap<String, Tally>,
    /// The shortest failure of each kind, as a substitute for proptest shrinking.
    failures: BTreeMap<String, String>,
}

impl Results {
    /// Records one implementation's outcome, and returns its value on success.
    fn record_outcome<T>(
        &mut self,
        part: &str,
        outcome: Result<T, Discrepancy>,
        describe: impl Fn() -> String,
    ) -> Option<T> {
        let tally = self.tallies.entry(part.to_owned()).or_default();
        tally.attempts += 1;

        let (fault, detail) = match outcome {
            Ok(result) => return Some(result),
            Err(Discrepancy::Changed(found)) => ("changes a value", found),
            Err(Discrepancy::Failed(message)) => ("fails", message),
            Err(Discrepancy::Refused(message))
                if !message.to_lowercase().contains(FIELD_PREFIX) =>
            {
                ("names no field", message)
            }
            Err(Discrepancy::Refused(_) | Discrepancy::Unrepresentable) => {
                tally.refusals += 1;
                return None;
            }
        };

        let failure = format!("{part} {fault}: {detail}\n{}", describe());
        let shortest = self
            .failures
            .entry(format!("{part} {fault}"))
            .or_insert_with(|| failure.clone());
        if failure.len() < shortest.len() {
            *shortest = failure;
        }

        None
    }

    fn cross_check(&mut self, case: &Case, parts: &SerdesUnderTest, datum: &Datum) {
        let describe = || format!("value: {datum:?}\nschema: {}", case.text);
        let mut records = BTreeMap::<Vec<u8>, Vec<&str>>::new();
        for (name, writer) in &parts.writers {
            if let Some(bytes) = self.record_outcome(
                &format!("writing by {name}"),
                writer.write(case, datum),
                describe,
            ) {
                records.entry(bytes).or_default().push(name);
            }
        }

        for (bytes, writers) in &records {
            let describe = || {
                format!(
                    "written by {writers:?} as \"{}\"\n{}",
                    bytes.escape_ascii(),
                    describe()
                )
            };

            for (name, reader) in &parts.readers {
                self.record_outcome(
                    &format!("reading by {name}"),
                    reader.read(case, bytes, datum),
                    describe,
                );
            }
        }
    }
}

fn assert_serdes_agree(dialect: Dialect) {
    let mut generator = Generator::new(dialect);
    let mut results = Results::default();
    for _ in 0..generator.cases() {
        let case = Case::new(dialect, generator.root());
        let parts = SerdesUnderTest::new(&case)
            .unwrap_or_else(|error| panic!("{error}\nschema: {}", case.text));
        for _ in 0..VALUES_PER_SCHEMA {
            results.cross_check(&case, &parts, &generator.datum(&case.root));
        }
    }

    assert!(
        results.failures.is_empty(),
        "{}",
        Vec::from_iter(results.failures.into_values()).join("\n\n")
    );

    for (part, Tally { attempts, refusals }) in results.tallies {
        assert!(
            refusals * 3 <= attempts,
            "{part} is refused for {refusals} of {attempts} values"
        );
    }
}

#[test]
#[ignore = "slow"]
fn all_serdes_agree_on_avro() {
    assert_serdes_agree(Dialect::Avro);
}

#[test]
#[ignore = "slow"]
fn all_serdes_agree_on_proto2() {
    assert_serdes_agree(Dialect::Proto2);
}

#[test]
#[ignore = "slow"]
fn all_serdes_agree_on_proto3() {
    assert_serdes_agree(Dialect::Proto3);
}

#[test]
fn all_serdes_agree_on_json_schema() {
    assert_serdes_agree(Dialect::Json);
}
