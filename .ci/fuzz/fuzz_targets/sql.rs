//! Fuzzes SQL scripts. Error positions must be in range, and formatted statements must round-trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_sql_language::standard::parse_query;
use ottla_sql_language::{
    Grammar, MAX_STATEMENT_BYTES, NoTypes, Variables, mask_secrets, parse_statement, split,
    substitute,
};

fuzz_target!(|script: &str| {
    assert_eq!(
        mask_secrets(script).matches('\n').count(),
        script.matches('\n').count()
    );
    match parse_query(script, &NoTypes) {
        Ok(query) => {
            assert!(query.tables().iter().all(|table| {
                script
                    .get(table.place.start as usize..table.place.end as usize)
                    .is_some()
            }));
            assert!(query.names().iter().all(|name| !name.is_empty()));
        }
        Err(error) => assert!(error.place.is_none_or(|place| {
            script
                .get(place.start as usize..place.end as usize)
                .is_some()
        })),
    }
    let mut variables = Variables::new();
    variables.define("a", script.lines().last().unwrap_or_default());
    for piece in split(script) {
        if let Ok(filled) = substitute(piece.text, &variables) {
            assert!(!piece.terminated || split(&filled).len() == 1);
        }
        match piece
            .parse(&NoTypes, Grammar::Script)
            .map(|statement| statement.to_string())
        {
            Ok(text) if text.len() <= MAX_STATEMENT_BYTES => {
                assert_eq!(
                    parse_statement(&text, &NoTypes).map(|statement| statement.to_string()),
                    Ok(text)
                );
            }
            Ok(_) => {}
            Err(error) => assert!(error.place.is_none_or(|place| {
                script
                    .get(place.start as usize..place.end as usize)
                    .is_some()
            })),
        }
    }
});
