//! Parses the configured and the actual mounts. Sources: fstab(5), proc_pid_mountinfo(5).

use std::path::{Component, Path, PathBuf};

use ottla_sys::files::{file_system_id, path_from_bytes};

pub(super) const FSTAB: &str = "/etc/fstab";

/// The maximum number of symbolic links in one path, as in Linux.
const MAX_LINKS: usize = 40;

/// File systems whose id derives from their UUID. Other ids, such as XFS's, can change on reboot.
const STABLE_ID_FILE_SYSTEMS: [&str; 5] = ["ext2", "ext3", "ext4", "btrfs", "zfs"];

struct Mount {
    point: PathBuf,
    /// The mount's root within its file system: `/`, except for bind mounts.
    root: PathBuf,
    kind: String,
}

pub(super) struct Mounts {
    /// The mount points listed in [`FSTAB`], with symlinks unresolved.
    wanted: Vec<PathBuf>,
    /// The active mounts, in mount order. Empty if the OS does not report them.
    present: Vec<Mount>,
}

/// A directory's location, stable across reboots and service sandboxes. The default means unknown.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DiskLocation {
    /// The file system type, and its id if that is stable across reboots.
    pub(super) file_system: String,
    /// The directory's path relative to the root of its file system.
    pub(super) inside: String,
}

impl Mounts {
    pub(super) fn read() -> Mounts {
        let read = |path: &str| std::fs::read(path).unwrap_or_default();
        Mounts::parse(&read(FSTAB), &read("/proc/self/mountinfo"))
    }

    pub(super) fn parse(fstab: &[u8], mountinfo: &[u8]) -> Mounts {
        let wanted = lines(fstab).filter_map(|fields| match fields[..] {
            [source, ..] if source.starts_with(b"#") => None,
            [_, _, b"swap" | b"ignore", ..] => None,
            // `noauto` and `nofail` count too: with them the machine boots without the disk.
            [_, point, ..] => Some(unescape(point)).filter(|point| point.is_absolute()),
            _ => None,
        });
        let present = lines(mountinfo).filter_map(|fields| {
            // The type follows a `-`, which ends a variable number of optional fields.
            let kind = fields.iter().skip_while(|field| **field != b"-").nth(1)?;
            Some(Mount {
                root: unescape(fields.get(3)?),
                point: unescape(fields.get(4)?),
                kind: String::from_utf8_lossy(kind).into_owned(),
            })
        });
        Mounts {
            wanted: wanted.collect(),
            present: present.collect(),
        }
    }

    /// Returns an unmounted [`FSTAB`] mount point that is `path` or one of its ancestors.
    pub(super) fn find_unmounted_ancestor(&self, path: &Path) -> Option<&Path> {
        if self.present.is_empty() {
            return None;
        }

        let is_mounted = |point: &Path| {
            point.parent().is_none() || self.present.iter().any(|mount| mount.point == point)
        };

        // Avoid touching unrelated mounts: one from a dead network server could hang.
        let mut absent = self
            .wanted
            .iter()
            .filter(|point| !is_mounted(point))
            .peekable();
        absent.peek()?;

        let path = resolve(path);
        let containing_mount = self
            .containing_mount(&path)
            .map_or(Path::new("/"), |mount| &mount.point);

        // An unmounted ancestor does not matter if a deeper mount holds the path.
        let is_missing = |point: &Path| {
            path.starts_with(point) && !is_mounted(point) && point.starts_with(containing_mount)
        };
        absent
            .find(|point| is_missing(&resolve(point)))
            .map(PathBuf::as_path)
    }

    /// Returns the file system location of `dir`, which need not exist yet.
    pub(super) fn location(&self, dir: &Path) -> Option<DiskLocation> {
        let dir = resolve(dir);
        let mount = self.containing_mount(&dir)?;
        let mut file_system = mount.kind.clone();
        if STABLE_ID_FILE_SYSTEMS.contains(&mount.kind.as_str()) {
            // Use the mount point's id, because btrfs gives each subvolume a different one.
            file_system = format!("{file_system} {:x}", file_system_id(&mount.point).ok()?);
        }
        let inside: PathBuf = mount
            .root
            .components()
            .chain(dir.strip_prefix(&mount.point).ok()?.components())
            .collect();
        Some(DiskLocation {
            file_system,
            inside: inside.to_string_lossy().escape_debug().to_string(),
        })
    }

    /// Returns the deepest mount that contains a resolved path. On a tie, the latest mount wins.
    fn containing_mount(&self, path: &Path) -> Option<&Mount> {
        self.present
            .iter()
            .filter(|mount| path.starts_with(&mount.point))
            .max_by_key(|mount| mount.point.components().count())
    }
}

fn lines(table: &[u8]) -> impl Iterator<Item = Vec<&[u8]>> {
    table.split(|&byte| byte == b'\n').map(|line| {
        line.split(u8::is_ascii_whitespace)
            .filter(|field| !field.is_empty())
            .collect()
    })
}

/// Decodes the octal escapes in fstab and mountinfo, such as `\040` for a space.
fn unescape(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    loop {
        field = match field {
            [
                b'\\',
                high @ b'0'..=b'3',
                middle @ b'0'..=b'7',
                low @ b'0'..=b'7',
                rest @ ..,
            ] => {
                bytes.push(((high - b'0') << 6) | ((middle - b'0') << 3) | (low - b'0'));
                rest
            }
            [byte, rest @ ..] => {
                bytes.push(*byte);
                rest
            }
            [] => return path_from_bytes(bytes),
        };
    }
}

/// Resolves symlinks like `canonicalize`, but also accepts missing paths and dangling links.
pub(super) fn resolve(path: &Path) -> PathBuf {
    fn follow(resolved: &mut PathBuf, path: &Path, links: &mut usize) {
        for component in path.components() {
            if component == Component::ParentDir {
                resolved.pop();
            } else if component != Component::CurDir {
                resolved.push(component);
                if let Ok(target) = std::fs::read_link(&resolved)
                    && *links < MAX_LINKS
                {
                    *links += 1;
                    resolved.pop();
                    follow(resolved, &target, links);
                }
            }
        }
    }

    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut resolved = PathBuf::new();
    follow(&mut resolved, &path, &mut 0);
    resolved
}

#[cfg(test)]
pub(super) mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// Builds a mount table from an fstab and (root, mount point, type) entries.
    pub(in crate::node) fn machine(fstab: &str, mounted: &[(&str, &str, &str)]) -> Mounts {
        let line = |(root, point, kind): &(&str, &str, &str)| {
            format!("36 35 98:0 {root} {point} rw shared:1 - {kind} /dev/x rw\n")
        };
        let mountinfo: Vec<String> = [("/", "/", "xfs")]
            .iter()
            .chain(mounted)
            .map(line)
            .collect();
        Mounts::parse(fstab.as_bytes(), mountinfo.concat().as_bytes())
    }

    #[test]
    fn fstab_is_read_as_people_write_it() {
        for (line, dir, is_missing) in [
            ("UUID=1 /disks/a ext4 defaults 0 2", "/disks/a", true),
            (
                "UUID=1 /disks/a ext4 defaults 0 2",
                "/disks/a/kafka/data/",
                true,
            ),
            (
                "UUID=1 /disks/a ext4 defaults 0 2",
                "/disks/b/../a/./data",
                true,
            ),
            ("UUID=1 /disks/a ext4 defaults 0 2", "/disks/ab", false),
            ("UUID=1 /disks/a ext4 defaults 0 2", "/disks", false),
            (
                " \tLABEL=x\t//disks//a/\txfs\tnoauto,nofail # data\r",
                "/disks/a",
                true,
            ),
            ("/dev/sdb /disks/a", "/disks/a", true),
            (
                r"/dev/sdb /disks/my\040disk\134 ext4",
                r"/disks/my disk\/data",
                true,
            ),
            ("/srv/kafka /disks/a none bind", "/disks/a", true),
            ("server:/export /disks/a nfs _netdev", "/disks/a", true),
            ("#UUID=1 /disks/a ext4", "/disks/a", false),
            ("  # /disks/a is the old disk", "/disks/a", false),
            ("/dev/sdb /disks/a swap sw", "/disks/a", false),
            ("/swapfile none swap sw", "none", false),
            ("/dev/sda / ext4", "/disks/a", false),
            ("/disks/a", "/disks/a", false),
        ] {
            let mounts = machine(&format!("# a comment\n\nproc /proc proc\n{line}"), &[]);
            assert_eq!(
                mounts.find_unmounted_ancestor(Path::new(dir)).is_some(),
                is_missing,
                "{dir} with {line}"
            );
        }
    }

    #[test]
    fn only_the_mount_that_would_hold_the_data_counts() {
        let fstab = "a /disks ext4\nb /disks/my\\040disk/ ext4";
        let missing = |point| {
            machine(fstab, &[("/", point, "xfs")])
                .find_unmounted_ancestor(Path::new("/disks/my disk/data"))
                .map(Path::to_owned)
        };
        assert_eq!(missing("/disks"), Some("/disks/my disk".into()));
        assert_eq!(missing(r"/disks/my\040disk"), None);
        assert_eq!(
            Mounts::parse(fstab.as_bytes(), b"").find_unmounted_ancestor(Path::new("/disks")),
            None,
            "the system does not tell"
        );
    }

    #[test]
    fn links_are_followed_on_both_sides() {
        let temporary = tempfile::tempdir().expect("a directory");
        let root = resolve(temporary.path());
        for (link, target) in [
            ("data", "disk/kafka"),
            ("alias", "disk"),
            ("circle", "circle"),
        ] {
            symlink(target, root.join(link)).expect("linked");
        }

        let disk = root.join("disk").display().to_string();
        for (point, dir) in [
            ("disk", "data"),
            ("alias", "disk/kafka"),
            ("alias", "data/1"),
        ] {
            let fstab = format!("/dev/sdb {} ext4", root.join(point).display());
            assert!(
                machine(&fstab, &[])
                    .find_unmounted_ancestor(&root.join(dir))
                    .is_some(),
                "{point} {dir}"
            );
            assert_eq!(
                machine(&fstab, &[("/", &disk, "xfs")]).find_unmounted_ancestor(&root.join(dir)),
                None,
                "{point} {dir}"
            );
            assert_eq!(
                machine(&fstab, &[]).find_unmounted_ancestor(&root.join("circle")),
                None
            );
        }
    }
}
