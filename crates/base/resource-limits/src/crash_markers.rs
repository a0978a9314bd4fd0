//! Crash marker files, which tell the next process which job crashed this one.
//!
//! Each job has a directory with one file per crash. The file is written and locked when a crash is
//! imminent, and deleted if the process survives, so an unlocked file means a crash. It is not
//! synced, because jobs do not cause power failures.

use std::fmt;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use ottla_sys::files;

/// Two crashes within this time quarantine a job. Rarer ones leave the service usable.
const CRASH_WINDOW: Duration = Duration::from_secs(24 * 3600);
const MAX_REASON_BYTES: u64 = 200;

/// Why a job is quarantined. The `Display` output is worded to follow the job's name.
pub struct Quarantine {
    reasons: [String; 2],
    /// The crash marker directory. Deleting it lifts the quarantine at the next start.
    pub folder: PathBuf,
}

impl fmt::Display for Quarantine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.reasons {
            [first, second] if first == second => write!(
                f,
                "it is set aside, because it has ended this process twice: each time {first}"
            ),
            [first, second] => write!(
                f,
                "it is set aside, because it has ended this process twice: first {first}, and then \
                 {second}"
            ),
        }
    }
}

fn digest(value: &impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

#[derive(Clone)]
pub(crate) struct MarkerRootDir {
    path: PathBuf,
    /// Whether the parent directory is world-writable.
    is_public: bool,
}

impl MarkerRootDir {
    pub(crate) fn new(state_dir: Option<&Path>) -> MarkerRootDir {
        let temporary = || files::user_temp_path("ottla-marks");
        MarkerRootDir {
            path: state_dir.map_or_else(temporary, |folder| folder.join("ottla-marks")),
            is_public: state_dir.is_none(),
        }
    }

    /// Checks that other users cannot tamper with the directory to quarantine jobs or delete files.
    fn is_trusted(&self) -> bool {
        !self.is_public || fs::symlink_metadata(&self.path).is_ok_and(|found| files::is_own(&found))
    }

    pub(crate) fn clear(&self, job: &impl Hash) {
        if self.is_trusted() {
            let _ = fs::remove_dir_all(self.path.join(digest(job)));
        }
    }
}

/// The crash markers of one version of a job.
pub(crate) struct CrashMarkers {
    root: MarkerRootDir,
    folder: PathBuf,
    version: String,
}

/// A crash marker of this process, deleted on drop.
pub(crate) struct CrashMarker {
    path: PathBuf,
    _locked: File,
}

impl Drop for CrashMarker {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
        let _ = self.path.parent().map(fs::remove_dir);
    }
}

impl CrashMarkers {
    pub(crate) fn new(root: &MarkerRootDir, job: &impl Hash, version: &impl Hash) -> CrashMarkers {
        CrashMarkers {
            root: root.clone(),
            folder: root.path.join(digest(job)),
            version: digest(version),
        }
    }

    /// Returns the path prefix of the marker files.
    pub(crate) fn stem(&self) -> PathBuf {
        self.folder.join(&self.version)
    }

    /// Writes a marker, which stays locked for as long as the returned value lives.
    pub(crate) fn write(&self, reason: &str) -> io::Result<CrashMarker> {
        let create = |path: &Path| files::private_dir_builder().recursive(true).create(path);
        create(&self.root.path)?;
        if !self.root.is_trusted() {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        create(&self.folder)?;
        let path = self
            .stem()
            .with_extension(digest(&(std::process::id(), SystemTime::now())));
        let mut file = File::create_new(&path)?;
        file.lock()?;
        file.write_all(reason.as_bytes())?;
        Ok(CrashMarker {
            path,
            _locked: file,
        })
    }

    /// Returns a quarantine if the last two crashes were at most [`CRASH_WINDOW`] apart.
    pub(crate) fn verdict(&self) -> Option<Quarantine> {
        // A marker that is still locked belongs to a live process, so it is no crash.
        let read_crash = |path: PathBuf| {
            let file = File::open(&path)
                .ok()
                .filter(|file| file.try_lock_shared().is_ok())?;
            let mut reason = String::new();
            (&file)
                .take(MAX_REASON_BYTES)
                .read_to_string(&mut reason)
                .ok()
                .filter(|length| *length > 0)?;
            Some((file.metadata().ok()?.modified().ok()?, reason))
        };

        let paths = fs::read_dir(&self.folder)
            .ok()
            .filter(|_| self.root.is_trusted())?
            .flatten()
            .map(|entry| entry.path());
        let mut crashes: Vec<_> = paths
            .filter(|path| path.with_extension("") == self.stem())
            .filter_map(read_crash)
            .collect();
        crashes.sort();

        let (later, second) = crashes.pop()?;
        let (earlier, first) = crashes.pop()?;
        (later.duration_since(earlier).ok()? < CRASH_WINDOW).then(|| Quarantine {
            reasons: [first, second],
            folder: self.folder.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Leaves the marker of a process that crashed `age` ago.
    fn simulate_crash(marks: &CrashMarkers, reason: &str, age: Duration) {
        let mark = marks.write(reason).expect("written");
        mark._locked
            .set_modified(SystemTime::now() - age)
            .expect("dated");
        mark._locked.unlock().expect("unlocked");
        std::mem::forget(mark);
    }

    #[test]
    fn quarantine_needs_two_close_crashes_of_one_version() {
        let folder = tempfile::tempdir().expect("a directory");
        let root = MarkerRootDir::new(Some(folder.path()));
        let marks = CrashMarkers::new(&root, &"job", &1);
        simulate_crash(&marks, "old", 2 * CRASH_WINDOW);
        simulate_crash(&marks, "a", CRASH_WINDOW / 2);

        let _of_a_running_process = marks.write("living").expect("written");
        drop(marks.write("survived").expect("written"));
        simulate_crash(
            &CrashMarkers::new(&root, &"job", &2),
            "of another version",
            Duration::ZERO,
        );
        simulate_crash(
            &CrashMarkers::new(&root, &"other", &1),
            "of another job",
            Duration::ZERO,
        );
        assert!(marks.verdict().is_none());

        simulate_crash(&marks, "b", Duration::ZERO);
        assert!(
            marks
                .verdict()
                .expect("set aside")
                .to_string()
                .ends_with("first a, and then b")
        );

        root.clear(&"job");
        assert!(marks.verdict().is_none());
    }
}
