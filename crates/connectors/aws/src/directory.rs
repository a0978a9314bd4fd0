//! Stores objects as files below a directory.
//!
//! Invariant: files appear atomically, and `write` fsyncs the file and its directories.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

use async_trait::async_trait;
use bytes::Bytes;
use ottla_connect_api::{Config, ConfigDef, Context, Result};
use ottla_connector_kit::keys::{ConfigResult, problem, text};
use ottla_sys::files::sync_path;
use ottla_wire::common::errors::escaped_excerpt;

use crate::objects::{self, Content, Store, run_blocking};

pub(crate) fn keys() -> ConfigDef {
    ConfigDef::new(&[text(
        "directory",
        "The directory below which the files are written. It must exist.",
    )
    .required()])
    .with_keys(objects::KEYS)
}

pub(crate) fn open(config: &Config, _context: Context) -> ConfigResult<Box<dyn Store>> {
    let root = config
        .optional("directory")
        .ok_or_else(|| problem("directory", "expected a path"))?;
    Ok(Box::new(Directory(root.into())))
}

struct Directory(PathBuf);

#[async_trait]
impl Store for Directory {
    fn describe(&self, name: &str) -> String {
        escaped_excerpt(&self.0.join(name).to_string_lossy())
    }

    fn scratch(&self) -> PathBuf {
        self.0.clone()
    }

    /// Does not create a missing directory, which may be a typo or an unmounted disk.
    async fn check(&mut self) -> Result<()> {
        let root = self.0.clone();
        run_blocking(move || fs::read_dir(root).map(drop)).await
    }

    async fn beginning(&mut self, name: &str, bytes: usize) -> Result<Bytes> {
        let path = self.0.join(name);
        run_blocking(move || match File::open(path) {
            Ok(file) => {
                let mut beginning = Vec::new();
                file.take(bytes as u64)
                    .read_to_end(&mut beginning)
                    .map(|_| beginning.into())
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Bytes::new()),
            Err(error) => Err(error),
        })
        .await
    }

    async fn write(&mut self, name: &str, mut content: Content) -> Result<()> {
        let root = self.0.clone();
        let name = PathBuf::from(name);
        run_blocking(move || write(root, &name, &mut content)).await
    }
}

/// Durably writes the file `name` below `folder`, creating its directories.
fn write(mut folder: PathBuf, name: &Path, content: &mut dyn Read) -> io::Result<()> {
    let is_below = name
        .components()
        .all(|component| matches!(component, Component::Normal(_)));
    let (true, Some(parents), Some(file_name)) = (is_below, name.parent(), name.file_name()) else {
        return Err(io::Error::other(
            "the object name points outside the directory",
        ));
    };

    // Sync existing directories too: another task, or a killed one, may just have created them.
    for parent in parents {
        if let Err(error) = fs::create_dir(folder.join(parent))
            && error.kind() != io::ErrorKind::AlreadyExists
        {
            return Err(error);
        }
        sync_path(&folder)?;
        folder.push(parent);
    }

    // A replay reuses this name, and so overwrites any temporary file left by a killed task.
    let unfinished = folder.join(format!(".{}.tmp", file_name.display()));
    let _ = fs::remove_file(&unfinished);
    let mut file = io::BufWriter::with_capacity(1 << 16, File::create_new(&unfinished)?);
    let written = io::copy(content, &mut file).and_then(|_| file.into_inner()?.sync_all());
    if let Err(error) = written.and_then(|()| fs::rename(&unfinished, folder.join(file_name))) {
        let _ = fs::remove_file(&unfinished);
        return Err(error);
    }

    sync_path(&folder)
}
