//! Fuzzes JDBC URLs and table names.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_connector_jdbc::{Dialect, TableId, Url};

fuzz_target!(|text: &str| {
    for driver in ["", "jdbc:postgresql:", "jdbc:mariadb://"] {
        let _ = Url::parse(&format!("{driver}{text}")).and_then(|url| url.server());
    }
    let id = TableId::parse(text);
    assert_eq!(TableId::parse(&id.quoted(Dialect::Postgres)), id);
});
