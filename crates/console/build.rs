//! Lists the files in `assets`, so that they are embedded in the executable.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn files_below(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() && !path.ends_with("node_modules") {
            files_below(&path, files)?;
        } else if path.extension().is_some_and(|ending| ["html", "js", "mjs", "css", "svg"].iter().any(|served| ending == *served)) {
            files.push(path);
        }
    }
    Ok(())
}

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=assets");
    let mut files = Vec::new();
    files_below(Path::new("assets"), &mut files)?;
    files.sort_unstable();
    let mut list = String::from("&[\n");
    for file in files {
        let path = format!("/{}", file.display());
        let _ = writeln!(list, "({:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {path:?}))),", &path["/assets/".len()..]);
    }
    fs::write(PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default()).join("assets.rs"), list + "]")
}
