//! Fuzzes the parsing of bucket URLs and settings. No requests are sent.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_object_storage::Bucket;

fuzz_target!(|text: &str| {
    let _ = Bucket::from_url(text);
    for (url, key) in [
        ("az://b", "storage.azure.connection.string"),
        ("gs://b", "storage.gcs.credentials.json"),
    ] {
        let _ = Bucket::from_settings(
            &[("storage.url", url), (key, text)]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        );
    }
});
