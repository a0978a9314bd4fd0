//! Generates `messages/` and `api_key/table.rs` in `crates/base/wire/src/protocol/` from
//! `definitions/` there, with `cargo run --example protocol_generator`. A test
//! fails if the generated files are out of date.

mod definition;
mod generate;

use std::path::Path;
use std::process::Command;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = generate::generate(&root.join("crates/base/wire/src/protocol/definitions"))?;
    let messages = root.join("crates/base/wire/src/protocol/messages");
    if messages.exists() {
        std::fs::remove_dir_all(&messages)?;
    }

    std::fs::create_dir_all(&messages)?;
    let mut paths = Vec::new();
    for (name, text) in files {
        let path = root.join("crates/base/wire/src/protocol").join(name);
        std::fs::write(&path, text)?;
        paths.push(path);
    }

    let status = Command::new("rustfmt")
        .args(["--edition", "2024", "--config-path"])
        .arg(root)
        .args(&paths)
        .status()?;
    if !status.success() {
        return Err("rustfmt failed".into());
    }

    Ok(())
}
