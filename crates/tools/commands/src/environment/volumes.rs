//! Chooses log directories that are on the volume which the user has mounted: at another Kafka
//! image's data path, or above the image's own anonymous volume.

use std::path::{Path, PathBuf};

use anyhow::bail;
use ottla_cli::session::Session;
use ottla_log::metadata::config::directory_names;
use ottla_log::storage::meta_properties::META_PROPERTIES;

use super::Properties;

/// Volume mount points of other Kafka images, with their data directories. The last mounted wins.
const VOLUMES: [(&str, &str); 5] = [
    ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
    ("/tmp/kafka-logs", "/tmp/kafka-logs"),
    ("/bitnami", "/bitnami/kafka/data"),
    ("/bitnami/kafka", "/bitnami/kafka/data"),
    ("/bitnami/kafka/data", "/bitnami/kafka/data"),
];

/// Returns the mounts of this process, in the format of proc_pid_mountinfo(5).
fn read_mountinfo() -> String {
    std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default()
}

/// Returns each mount's path within its file system, and its mount point.
fn mounts(mountinfo: &str) -> impl Iterator<Item = (&str, &str)> {
    mountinfo.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        fields.next().zip(fields.next())
    })
}

/// Defaults `log.dirs` to a detected volume. A volume that already has data overrides a mounted
/// config file, because earlier releases preferred the volume and ignored Bitnami's file.
pub(super) fn choose(
    session: &mut Session,
    defaults: &mut Properties,
    mounted_file: &Properties,
    is_bitnamis: bool,
    set: &mut Properties,
) {
    let mountinfo = read_mountinfo();
    let is_mounted = |place: &str| mounts(&mountinfo).any(|(_, point)| point == place);

    let Some(default) = defaults
        .get_mut("log.dirs")
        .filter(|_| !set.contains_key("log.dirs"))
    else {
        return;
    };

    match VOLUMES.into_iter().rfind(|(place, _)| is_mounted(place)) {
        Some((_, dir)) => dir.clone_into(default),
        None if is_bitnamis => {}
        None => return,
    }

    let dir = default.as_str();
    if mounted_file
        .get("log.dirs")
        .is_some_and(|named| named.trim() != dir)
        && Path::new(dir).join(META_PROPERTIES).exists()
    {
        session.warn(format_args!(
            "the data stays in the volume {dir}, although the mounted file names another; \
             KAFKA_LOG_DIRS overrides both"
        ));
        set.insert("log.dirs".to_owned(), dir.to_owned());
    }
}

/// Handles a volume at `/var/lib/kafka`, over whose `data` the runtime mounts an anonymous volume
/// because the image declares one.
///
/// A new container may not get that volume, so new directories go beside it. Data that is already
/// in it stays there, with a warning.
pub(super) fn avoid_anonymous_volume(
    session: &mut Session,
    all: &mut Properties,
) -> anyhow::Result<()> {
    for warning in relocate(all, Path::new("/var/lib/kafka/data"), &read_mountinfo())? {
        session.warn(warning);
    }
    Ok(())
}

/// Replaces the directories below `data` that belong beside it, and returns the warnings.
fn relocate(all: &mut Properties, data: &Path, mountinfo: &str) -> anyhow::Result<Vec<String>> {
    let hidden = hidden_volume(mountinfo, data);
    let persistent = data.with_file_name("persistent-data");
    let has_data = |dir: &Path| dir.join(META_PROPERTIES).exists();

    let mut warnings = Vec::new();
    let mut choose_dir = |name: &str| {
        let dir = Path::new(name.trim());
        let Ok(rest) = dir.strip_prefix(data) else {
            return Ok(name.to_owned());
        };
        let moved: PathBuf = persistent.iter().chain(rest).collect();

        if !has_data(dir) && (has_data(&moved) || hidden.is_some()) {
            if let Err(error) = std::fs::create_dir_all(&moved) {
                bail!(
                    "cannot create {} in your volume: {error}; mount the volume at {}, or make it \
                     writable for this user",
                    moved.display(),
                    data.display()
                );
            }
            warnings.push(format!(
                "the data is in {}, because the volume that holds it is not mounted at {}",
                moved.display(),
                data.display()
            ));
            return Ok(moved.display().to_string());
        }
        if let Some(volume) = hidden {
            warnings.push(format!(
                "{name} is NOT in the volume at {volume}, but in an anonymous one that a new \
                 container may not get; copy the data into your volume, and mount that at {}",
                data.display()
            ));
        }
        Ok(name.to_owned())
    };

    for config in directory_names::DIRECTORY_CONFIGS {
        if let Some(list) = all.get_mut(config) {
            let dirs: anyhow::Result<Vec<String>> = list.split(',').map(&mut choose_dir).collect();
            *list = dirs?.join(",");
        }
    }
    Ok(warnings)
}

/// Returns the mount point of a volume above `data`, if `data` is an anonymous volume.
fn hidden_volume<'a>(mountinfo: &'a str, data: &Path) -> Option<&'a str> {
    // Docker, Podman and containerd name an anonymous volume with 64 hexadecimal digits.
    let (source, _) = mounts(mountinfo)
        .filter(|(_, point)| Path::new(point) == data)
        .last()?;
    let name = source.trim_end_matches("/_data").rsplit('/').next()?;
    let is_anonymous = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());

    let parent = data.parent().filter(|_| is_anonymous)?;
    mounts(mountinfo)
        .map(|(_, point)| point)
        .find(|point| *point != "/" && parent.starts_with(point))
}

/// Returns whether the configured log directories are already formatted.
pub(super) fn is_formatted(properties: &Properties) -> bool {
    directory_names::named(properties)
        .into_iter()
        .any(|(_, dir)| Path::new(dir).join(META_PROPERTIES).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A container's `/var/lib/kafka`.
    struct Parent(tempfile::TempDir);

    impl Parent {
        fn new() -> Parent {
            Parent(tempfile::tempdir().expect("a directory"))
        }

        fn format(&self, dir: &str) {
            let dir = self.0.path().join(dir);
            std::fs::create_dir_all(&dir).expect("created");
            std::fs::write(dir.join(META_PROPERTIES), "").expect("written");
        }

        /// Returns `log.dirs`, and the warnings or the error. `~` is this directory, `ID` an
        /// anonymous volume's name, and each mount is a source and a mount point.
        fn choose(&self, dirs: &str, mounts: &[&str]) -> (String, String) {
            let own = self.0.path().display().to_string();
            let fill = |text: &str| text.replace("ID", &"0f".repeat(32)).replace('~', &own);
            let lines: Vec<String> = ["/ /"]
                .iter()
                .chain(mounts)
                .map(|mount| format!("30 20 8:1 {} rw - ext4 /dev/sda1 rw", fill(mount)))
                .collect();
            let mut all = Properties::from([("log.dirs".to_owned(), fill(dirs))]);

            let data = self.0.path().join("data");
            let said = relocate(&mut all, &data, &lines.join("\n"))
                .map_or_else(|error| format!("error: {error}"), |lines| lines.concat());
            (all["log.dirs"].replace(&own, "~"), said)
        }
    }

    const CONTAINERD: [&str; 2] = ["/ ~", "/containerd/containers/ID/volumes/ID ~/data"];
    const DOCKER: [&str; 2] = ["/volumes/kafka/_data ~", "/volumes/ID/_data ~/data"];

    #[test]
    fn a_volume_above_the_anonymous_one_gets_the_data_and_keeps_it() {
        for mounts in [CONTAINERD, DOCKER] {
            let parent = Parent::new();
            let (dirs, warning) = parent.choose("~/data,~/data/b,~/database", &mounts);
            assert_eq!(dirs, "~/persistent-data,~/persistent-data/b,~/database");
            assert!(warning.contains("the data is in"), "{warning}");

            // Another runtime may not create anonymous volumes.
            parent.format("persistent-data");
            let (dirs, _) = parent.choose("~/data", &["/ ~"]);
            assert_eq!(dirs, "~/persistent-data");
        }
    }

    #[test]
    fn existing_data_stays_in_the_anonymous_volume_with_a_warning() {
        let parent = Parent::new();
        parent.format("data");

        let (dirs, warning) = parent.choose("~/data", &DOCKER);
        assert_eq!(dirs, "~/data");
        assert!(warning.contains("is NOT in the volume"), "{warning}");
    }

    #[test]
    fn a_new_node_does_not_start_if_it_cannot_write_to_the_volume() {
        let parent = Parent::new();
        std::fs::write(parent.0.path().join("persistent-data"), "").expect("written");

        let (_, said) = parent.choose("~/data", &DOCKER);
        assert!(said.starts_with("error: cannot create"), "{said}");
    }

    #[test]
    fn other_volumes_are_used_without_a_warning() {
        let cases: [&[&str]; 4] = [
            &["/volumes/ID/_data ~/data"],
            &["/ ~"],
            &["/ ~", "/volumes/kafka/_data ~/data"],
            &["/ ~", "/volumes/ID/_data/local-path/pvc-1 ~/data"],
        ];
        for mounts in cases {
            let chosen = Parent::new().choose("~/data", mounts);
            assert_eq!(chosen, ("~/data".to_owned(), String::new()), "{mounts:?}");
        }
    }
}
