//! An Avro interop client for the `schema_registry_converter` crate, which has no Kafka client.
//! `write` prints each record as a JSON byte array, and `read` parses those lines. It takes the
//! same arguments as `python_client.py`.

use std::collections::HashMap;

use schema_registry_converter::blocking::avro::{AvroDecoder, AvroEncoder};
use schema_registry_converter::blocking::schema_registry::SrSettings;
use schema_registry_converter::schema_registry_common::SubjectNameStrategy;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Deserialize, Serialize)]
struct Order {
    number: i64,
    writer: String,
    customer: Customer,
    price: f64,
    paid: bool,
    state: State,
    sizes: Vec<i32>,
    labels: HashMap<String, String>,
    note: Option<String>,
}

#[derive(Deserialize, Serialize)]
struct Customer {
    name: String,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
enum State {
    Unknown,
    Open,
    Sent,
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let words: Vec<String> = std::env::args().collect();
    let registry = SrSettings::new(words[3].clone());
    let lines = std::io::stdin().lines();
    if words[1] == "read" {
        let decoder = AvroDecoder::new(registry);
        for line in lines {
            let bytes: Vec<u8> = serde_json::from_str(&line?)?;
            println!("{}", Value::try_from(decoder.decode(Some(&bytes))?.value)?);
        }
        return Ok(());
    }
    // The crate cannot register schemas with references, so use the subject's latest version.
    let subject = SubjectNameStrategy::TopicNameStrategy(words[4].clone(), false);
    let encoder = AvroEncoder::new(registry);
    for line in lines {
        let order: Order = serde_json::from_str(&line?)?;
        println!("{}", json!(encoder.encode_struct(order, &subject)?));
    }
    Ok(())
}
