//! Embeds the files in `assets` in the executable.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Recursively appends the paths of the files that the console serves.
fn files_below(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() && !path.ends_with("node_modules") {
            files_below(&path, files)?;
        } else if path.extension().is_some_and(|ending| {
            ["html", "js", "mjs", "css", "svg"]
                .iter()
                .any(|served| ending == *served)
        }) {
            files.push(path);
        }
    }
    Ok(())
}

/// Removes the type annotations, which browsers need not download. Line numbers stay the same.
fn without_jsdoc(mut script: &str) -> String {
    let mut code = String::new();
    while let Some((before, (comment, after))) = script
        .split_once("/**")
        .and_then(|(before, rest)| Some((before, rest.split_once("*/")?)))
    {
        code.extend([before].into_iter().chain(comment.matches('\n')));
        script = after;
    }
    code + script
}

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=assets");
    let mut files = Vec::new();
    files_below(Path::new("assets"), &mut files)?;
    files.sort_unstable();
    let mut list = String::from("&[\n");
    for file in files {
        let name = &file.display().to_string()["assets/".len()..];
        let text = fs::read_to_string(&file)?;
        let text = if name.ends_with(".js") && !name.starts_with("vendor") {
            without_jsdoc(&text)
        } else {
            text
        };
        let _ = writeln!(list, "({name:?}, {text:?}),");
    }
    fs::write(
        PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default()).join("assets.rs"),
        list + "]",
    )
}
