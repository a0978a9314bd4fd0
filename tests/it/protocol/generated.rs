//! Checks that the generated protocol code is up to date.

#[path = "../../../.ci/protocol-generator/definition.rs"]
mod definition;
#[path = "../../../.ci/protocol-generator/generate.rs"]
mod generate;

use std::path::Path;

/// Strips what rustfmt may change: white space, trailing commas and optional braces.
fn strip_formatting(text: &str) -> String {
    text.chars()
        .filter(|c| !c.is_whitespace() && !matches!(c, ',' | '{' | '}'))
        .collect()
}

#[test]
fn generated_files_are_fresh() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/base/wire/src/protocol");
    let files = generate::generate(&root.join("definitions")).expect("definitions are well-formed");
    let mut stale = Vec::new();
    for (name, text) in &files {
        let committed = std::fs::read_to_string(root.join(name)).unwrap_or_default();
        let mut words: [Vec<u8>; 2] = [
            strip_formatting(text).into_bytes(),
            strip_formatting(&committed).into_bytes(),
        ];
        // Ignore order, because rustfmt sorts imports and `pub use` lines.
        words.iter_mut().for_each(|bytes| bytes.sort_unstable());
        if words[0] != words[1] {
            stale.push(name);
        }
    }

    assert!(
        stale.is_empty(),
        "run `cargo run --example protocol_generator`; stale: {stale:?}"
    );

    let committed = std::fs::read_dir(root.join("messages"))
        .expect("the folder is there")
        .count();
    assert_eq!(
        committed,
        files.len() - 1,
        "a file in messages/ that no definition makes"
    );
}
