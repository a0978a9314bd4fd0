//! Directories for tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("created");
    for entry in std::fs::read_dir(from).expect("listed") {
        let path = entry.expect("an entry").path();
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy_dir(&path, &target);
        } else {
            std::fs::copy(&path, &target).expect("copied");
        }
    }
}

/// Creates a temporary data directory, which is deleted when the `TempDir` is dropped.
pub fn data_dir() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("data");
    (dir, path)
}

pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("this crate is in tests/support")
}

/// The state of a topic's logs at one time, to which a power cut later returns them.
pub struct SyncedLogs {
    log_dir: PathBuf,
    topic: String,
    sizes: BTreeMap<PathBuf, u64>,
}

impl SyncedLogs {
    /// Notes the sizes of the segments of `topic` in a log directory.
    pub fn of(log_dir: &Path, topic: &str) -> SyncedLogs {
        let with_size = |segment: PathBuf| {
            let size = segment.metadata().expect("a file").len();
            (segment, size)
        };
        SyncedLogs {
            log_dir: log_dir.to_owned(),
            topic: topic.to_owned(),
            sizes: segments(log_dir, topic)
                .into_iter()
                .map(with_size)
                .collect(),
        }
    }

    /// Removes what was appended since, as a power failure does. The broker must have been killed.
    pub fn lose_later_writes(&self) {
        self.cut_unnoticed();
        reboot(&self.log_dir);
    }

    /// Like [`SyncedLogs::lose_later_writes`], but the broker cannot tell that from a crash.
    pub fn cut_unnoticed(&self) {
        for segment in segments(&self.log_dir, &self.topic) {
            let size = self.sizes.get(&segment).copied().unwrap_or(0);
            let file = std::fs::File::options().write(true).open(segment);
            file.and_then(|file| file.set_len(size)).expect("truncated");
        }
    }
}

/// Returns the file in which a broker notes the boot in which it uses a log directory.
pub fn page_cache_file(log_dir: &Path) -> PathBuf {
    log_dir.join(".ottla_page_cache")
}

/// Makes a killed broker believe that its machine has lost power.
pub fn reboot(log_dir: &Path) {
    std::fs::write(page_cache_file(log_dir), "an earlier boot").expect("written");
}

/// Returns the segments of all partitions of `topic` in a log directory.
fn segments(log_dir: &Path, topic: &str) -> Vec<PathBuf> {
    let list = |dir: &Path| {
        let entries = std::fs::read_dir(dir).expect("listed");
        entries.map(|entry| entry.expect("an entry").path())
    };
    let is_partition = |dir: &PathBuf| {
        let name = dir.file_name().expect("a name").to_string_lossy();
        name.rsplit_once('-').is_some_and(|(name, _)| name == topic)
    };

    let files = list(log_dir)
        .filter(is_partition)
        .flat_map(|dir| list(&dir));
    files
        .filter(|file| file.extension().is_some_and(|extension| extension == "log"))
        .collect()
}
