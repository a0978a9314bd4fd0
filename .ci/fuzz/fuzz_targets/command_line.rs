//! Fuzzes shell completion with partial command lines.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let variables = [("A".to_owned(), text.to_owned())].into();
    let _ = ottla_tools::words_in_each_shell(text, &variables);
});
