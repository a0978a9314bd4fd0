//! Records the location of each data directory in a note file in the user's state directory.
//!
//! A note names the directory's file system. That cannot distinguish a wipe from a move or an
//! overmount on the same file system. So if possible, the note comes with a hard link to
//! `meta.properties`, whose link count drops to 1 only if the data was deleted.

use std::path::{Path, PathBuf};

use ottla_log::storage::errors::StorageError;
use ottla_log::storage::fs;
use ottla_log::storage::meta_properties::META_PROPERTIES;
use ottla_sys::dirs;
use ottla_sys::files::{FileId, link_count};
use ottla_wire::common::escape::shell_word;

use super::mounts::{DiskLocation, Mounts, resolve};

const LINK_EXTENSION: &str = "link";
const TEMP_VARIABLE: &str = if cfg!(windows) { "TEMP" } else { "TMPDIR" };

/// The per-user directory that holds the location note of each data directory.
pub(super) struct LocationNotes(PathBuf);

pub(super) struct LocationNote {
    pub(super) cluster_id: String,
    location: DiskLocation,
    link: PathBuf,
}

impl LocationNotes {
    /// Returns the notes directory for a node with these data directories, if one is suitable.
    pub(super) fn in_user_state_dir(dirs: &[PathBuf]) -> Option<LocationNotes> {
        LocationNotes::choose(dirs, |name| std::env::var_os(name).map(PathBuf::from))
    }

    fn choose(
        dirs: &[PathBuf],
        variable: impl Fn(&str) -> Option<PathBuf>,
    ) -> Option<LocationNotes> {
        let variable = |name: &str| variable(name).filter(|dir| dir.is_absolute());
        let existing_base =
            |name: &str| variable(name).filter(|dir| name == dirs::BASE_VARIABLE && dir.is_dir());
        let folders = [
            variable("XDG_STATE_HOME").map(|dir| dir.join("ottla/disks")),
            // With `XDG_DATA_HOME` set, do not write to the real home directory.
            variable("XDG_DATA_HOME").map(|dir| dir.join("ottla-disks")),
            dirs::state_dir(existing_base).map(|dir| dir.join("disks")),
        ];

        let dirs: Vec<PathBuf> = dirs.iter().map(|dir| resolve(dir)).collect();
        let temporary =
            [Some("/tmp".into()), variable(TEMP_VARIABLE)].map(|dir| dir.as_deref().map(resolve));
        let is_temporary =
            |path: &PathBuf| temporary.iter().flatten().any(|dir| path.starts_with(dir));

        // Kafka rejects unknown subdirectories in a log directory, and tests must not leave note
        // files in the user's home directory.
        let is_suitable = |folder: &PathBuf| {
            !dirs.iter().any(|dir| folder.starts_with(dir))
                && (is_temporary(folder) || !dirs.iter().all(is_temporary))
        };
        folders
            .into_iter()
            .flatten()
            .map(|folder| resolve(&folder))
            .find(is_suitable)
            .map(LocationNotes)
    }

    /// Returns the path and first line of a directory's note file. Symlinks in `dir` are not
    /// resolved, because they may be on the missing disk.
    fn file(&self, dir: &Path) -> (PathBuf, String) {
        let dir: PathBuf = std::path::absolute(dir)
            .unwrap_or_else(|_| dir.to_owned())
            .components()
            .collect();
        let hash = crc32c::crc32c(dir.as_os_str().as_encoded_bytes());
        let first_line = dir.to_string_lossy().escape_debug().to_string();
        (self.0.join(format!("{hash:08x}")), first_line)
    }

    pub(super) fn read(&self, dir: &Path) -> Option<LocationNote> {
        let (file, name) = self.file(dir);
        let text = std::fs::read_to_string(&file).ok()?;
        let [noted, cluster_id, file_system, inside] = text.lines().collect::<Vec<_>>()[..] else {
            return None;
        };
        let location = DiskLocation {
            file_system: file_system.to_owned(),
            inside: inside.to_owned(),
        };
        (noted == name).then(|| LocationNote {
            cluster_id: cluster_id.to_owned(),
            location,
            link: file.with_extension(LINK_EXTENSION),
        })
    }

    /// Records a formatted directory's location, if it has changed.
    pub(super) fn write(
        &self,
        dir: &Path,
        cluster_id: &str,
        mounts: &Mounts,
    ) -> Result<(), StorageError> {
        let (file, name) = self.file(dir);
        let link = file.with_extension(LINK_EXTENSION);
        let meta = dir.join(META_PROPERTIES);
        let DiskLocation {
            file_system,
            inside,
        } = mounts.location(dir).unwrap_or_default();
        let text = format!("{name}\n{cluster_id}\n{file_system}\n{inside}\n");
        let mut has_changed = !std::fs::read(&file).is_ok_and(|found| found == text.as_bytes());

        if !is_same_file(&link, &meta) {
            fs::create_dir_all(&self.0)?;
            fs::remove_file(&link)?;
            self.remove_outdated(&meta);
            // Hard links fail across mounts, and on file systems that do not support them.
            has_changed |= std::fs::hard_link(&meta, &link).is_ok();
        }

        if has_changed {
            fs::write_atomically(&file, text.as_bytes())
        } else {
            Ok(())
        }
    }

    /// Removes the notes of deleted directories, and notes of `meta`'s directory under an old path.
    fn remove_outdated(&self, meta: &Path) {
        let links = fs::list(&self.0)
            .unwrap_or_default()
            .into_iter()
            .filter(|path| path.extension().is_some_and(|end| end == LINK_EXTENSION));
        for link in links {
            if is_last_link(&link) == Some(true) || is_same_file(&link, meta) {
                let _ = std::fs::remove_file(link.with_extension(""))
                    .and_then(|()| std::fs::remove_file(&link));
            }
        }
    }
}

impl LocationNote {
    /// Returns evidence that the recorded data of `dir` is elsewhere rather than deleted.
    pub(super) fn evidence(&self, dir: &Path, mounts: &Mounts) -> Option<String> {
        if let Some(is_deleted) = is_last_link(&self.link) {
            let link = shell_word(&self.link.to_string_lossy());
            let search = if cfg!(windows) {
                "fsutil hardlink list"
            } else {
                "find / -samefile"
            };
            let found =
                format!("its data was moved or hidden, not deleted (look with: {search} {link})");
            return (!is_deleted).then_some(found);
        }

        let recorded = &self.location;
        let current = mounts.location(dir)?;
        (*recorded != DiskLocation::default() && *recorded != current).then(|| {
            let was = &recorded.file_system;
            let is = &current.file_system;
            format!(
                "its data lay on another file system ({} on {was}, and now {} on {is})",
                recorded.inside, current.inside
            )
        })
    }
}

/// Returns whether `link` is the file's only remaining hard link, or `None` if it is missing.
fn is_last_link(link: &Path) -> Option<bool> {
    link_count(link).ok().map(|count| count == 1)
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    let identity = |path: &Path| FileId::at(path).ok();
    identity(one).is_some_and(|one| Some(one) == identity(other))
}

#[cfg(test)]
mod tests {
    use super::super::mounts::tests::machine;
    use super::*;

    #[test]
    fn only_a_changed_file_system_indicates_a_missing_disk() {
        let folder = tempfile::tempdir().expect("a directory");

        // A nonexistent directory gets no hard link, which simulates a directory on another disk.
        let notes = LocationNotes(folder.path().join("notes"));
        let dir = Path::new("/disks/a/data");
        let disk = ("/", "/disks/a", "xfs");
        let bound = ("/srv/kafka", "/disks/a", "xfs");

        for (then, now, is_missing) in [
            (&[disk][..], &[disk][..], false),
            (&[disk], &[], true),
            (&[], &[disk], true),
            (&[bound], &[], true),
            (&[disk], &[disk, ("/", "/disks/a", "tmpfs")], true),
            // systemd's sandboxing bind-mounts a directory onto itself.
            (&[disk], &[disk, ("/data", "/disks/a/data", "xfs")], false),
            (&[disk], &[("/disks/a/data", "/disks/a/data", "xfs")], true),
        ] {
            notes.write(dir, "id", &machine("", then)).expect("noted");
            let evidence = notes
                .read(Path::new("/disks//a/data/"))
                .expect("a note")
                .evidence(dir, &machine("", now));
            assert_eq!(
                evidence.is_some(),
                is_missing,
                "{then:?}, then {now:?}: {evidence:?}"
            );
        }
    }

    #[test]
    fn notes_are_not_stored_in_data_dirs_or_in_home_for_temporary_data() {
        let chosen = |dir: &str, variables: &[(&str, &str)]| {
            let variable = |name: &str| {
                variables
                    .iter()
                    .find(|(key, _)| *key == name)
                    .map(|(_, value)| PathBuf::from(value))
            };
            LocationNotes::choose(&[dir.into()], variable).map(|notes| notes.0)
        };
        assert_eq!(
            chosen("/disks/a", &[("HOME", "/usr")]),
            Some("/usr/.local/state/ottla/disks".into())
        );
        assert_eq!(
            chosen("/disks/a", &[("HOME", "/usr"), ("XDG_DATA_HOME", "/d")]),
            Some("/d/ottla-disks".into())
        );
        assert_eq!(
            chosen(
                "/disks/a",
                &[("XDG_STATE_HOME", "/s"), ("XDG_DATA_HOME", "/d")]
            ),
            Some("/s/ottla/disks".into())
        );

        for (dir, home) in [
            ("/usr", "/usr"),
            ("/tmp/a", "/usr"),
            ("/scratch/a", "/usr"),
            ("/disks/a", "/no/such/home"),
            ("/disks/a", "."),
        ] {
            assert_eq!(
                chosen(dir, &[("HOME", home), ("TMPDIR", "/scratch")]),
                None,
                "{dir} with the home {home}"
            );
        }
    }
}
