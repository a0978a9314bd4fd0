//! A disk that can lose its power, fill up, turn read-only, fail, hang and have bad blocks.
//!
//! The files are real. The disk also tracks what was synced: each directory's entries, and the old
//! content of each file changed since. A power cut keeps a random part of the unsynced data: the
//! content that `power_cut` chooses, and any directory changes, as long as those to the same name
//! stay in order.
//!
//! Invariant: only synced content under synced directory entries is guaranteed to survive. Content
//! that was only written back usually does.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use ottla_wire::common::random::Random;

use super::power_cut::{ContentLoss, Unsynced};

/// The granularity of read errors.
pub(crate) const BLOCK_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Good,
    /// The disk is nearly full, with this many bytes free.
    Full(u64),
    ReadOnly,
    /// Every operation fails.
    Broken,
    /// Every operation blocks.
    Hung,
}

/// A block whose reads fail until its file is replaced, or truncated before the block.
#[derive(Debug)]
pub(crate) struct BadBlock {
    /// The file's real inode number, or `None` once the block is readable.
    file: Cell<Option<u64>>,
    pub(crate) position: u64,
}

impl BadBlock {
    pub(crate) fn is_in(&self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|metadata| Some(metadata.ino()) == self.file.get())
    }

    pub(crate) fn clear(&self) {
        self.file.set(None);
    }
}

/// A simulated inode number. The root directory is 0.
pub(super) type Inode = usize;

type EntryName = (Inode, OsString);

enum Content {
    /// The directory's synced entries.
    Directory(BTreeMap<OsString, Inode>),
    /// A hard link to the real file, plus its last synced content if it is dirty. The link keeps
    /// unlinked files alive without using up file descriptors.
    File {
        real: PathBuf,
        unsynced: Option<Unsynced>,
    },
}

struct Node {
    content: Content,
    modified_ns: u64,
    /// The logical times of the last write, and of the start of the last completed sync.
    written_at: u64,
    synced_at: u64,
}

/// The directory entry changes of one operation, which are persisted atomically.
struct DirChange {
    at: u64,
    names: Vec<(EntryName, Option<Inode>)>,
}

/// An in-progress fsync, which covers only writes made before it started.
pub(super) struct PendingSync {
    at: u64,
    nodes: Vec<(Inode, Option<Vec<u8>>)>,
}

/// A disk snapshot: each path's content (`None` for a directory) and modification time.
#[derive(Clone, Default)]
pub(crate) struct DiskImage(BTreeMap<PathBuf, (Option<Vec<u8>>, u64)>);

pub(crate) struct Disk {
    pub(crate) root: PathBuf,
    pub(crate) health: Health,
    nodes: Vec<Node>,
    by_real_inode: HashMap<u64, Inode>,
    unsynced: Vec<DirChange>,
    bad_blocks: Vec<Rc<BadBlock>>,
    /// A logical clock that orders disk operations.
    moment: u64,
}

impl Disk {
    pub(super) fn new(root: PathBuf) -> io::Result<Disk> {
        let (nodes, by_real_inode, unsynced) = Default::default();
        let mut disk = Disk {
            root,
            health: Health::Good,
            nodes,
            by_real_inode,
            unsynced,
            bad_blocks: Vec::new(),
            moment: 0,
        };
        disk.restore(&DiskImage::default())?;
        Ok(disk)
    }

    fn tick(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    pub(super) fn inode(&self, path: &Path) -> Option<Inode> {
        self.to_simulated_inode(fs::metadata(path).ok()?.ino())
    }

    pub(super) fn to_simulated_inode(&self, real: u64) -> Option<Inode> {
        self.by_real_inode.get(&real).copied()
    }

    fn name(&self, path: &Path) -> io::Result<EntryName> {
        let name = path
            .parent()
            .and_then(|parent| self.inode(parent))
            .zip(path.file_name().map(OsString::from));
        name.ok_or_else(|| io::Error::other(format!("{} is not on the disk", path.display())))
    }

    fn hard_links(&self) -> PathBuf {
        self.root.with_extension("inodes")
    }

    /// Begins to track an existing file or directory, and returns its simulated inode. A file gets
    /// a hard link, which keeps its content reachable after a rename or removal.
    fn adopt(&mut self, path: &Path, modified_ns: u64) -> io::Result<Inode> {
        let metadata = fs::metadata(path)?;
        let content = match metadata.is_dir() {
            true => Content::Directory(BTreeMap::new()),
            false => {
                let real = self.hard_links().join(self.nodes.len().to_string());
                fs::hard_link(path, &real)?;
                Content::File {
                    real,
                    unsynced: None,
                }
            }
        };

        self.nodes.push(Node {
            content,
            modified_ns,
            written_at: 0,
            synced_at: 0,
        });
        self.by_real_inode
            .insert(metadata.ino(), self.nodes.len() - 1);
        Ok(self.nodes.len() - 1)
    }

    fn change(&mut self, names: Vec<(EntryName, Option<Inode>)>) {
        let at = self.tick();
        self.unsynced.push(DirChange { at, names });
    }

    pub(super) fn created(&mut self, path: &Path, now_ns: u64) -> io::Result<()> {
        let inode = self.adopt(path, now_ns)?;
        self.change(vec![(self.name(path)?, Some(inode))]);
        Ok(())
    }

    pub(super) fn renamed(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(vec![
            (self.name(from)?, None),
            (self.name(to)?, self.inode(to)),
        ]);
        Ok(())
    }

    pub(super) fn linked(&mut self, path: &Path) -> io::Result<()> {
        self.change(vec![(self.name(path)?, self.inode(path))]);
        Ok(())
    }

    pub(super) fn removed(&mut self, path: &Path) -> io::Result<()> {
        self.change(vec![(self.name(path)?, None)]);
        Ok(())
    }

    /// Records that a file is about to be written: saves its synced content if this is the first
    /// write since, and its current size.
    pub(super) fn before_write(&mut self, inode: Inode, now_ns: u64) -> io::Result<()> {
        let at = self.tick();
        let node = &mut self.nodes[inode];
        node.written_at = at;
        node.modified_ns = now_ns;
        let Content::File { real, unsynced } = &mut node.content else {
            return Ok(());
        };

        let unsynced = match unsynced {
            Some(unsynced) => unsynced,
            None => unsynced.insert(Unsynced {
                synced: fs::read(&real)?,
                ..Default::default()
            }),
        };
        unsynced.sizes.push(fs::metadata(real)?.len() as usize);
        Ok(())
    }

    fn unsynced_content(&mut self, inode: Inode) -> Option<&mut Unsynced> {
        match &mut self.nodes[inode].content {
            Content::File { unsynced, .. } => unsynced.as_mut(),
            Content::Directory(_) => None,
        }
    }

    /// Notes that a file's bytes below `end` have left the page cache, without being synced.
    pub(super) fn write_back(&mut self, inode: Inode, end: u64) -> io::Result<()> {
        let end = end.min(self.real_file(inode)?.metadata()?.len());
        if let Some(unsynced) = self.unsynced_content(inode) {
            unsynced.written_back = unsynced.written_back.max(end as usize);
        }
        Ok(())
    }

    /// Silently overwrites the start of a file, in both its synced and unsynced content.
    pub(crate) fn overwrite(&mut self, path: &Path, beginning: &[u8]) -> io::Result<()> {
        match self.inode(path).map(|inode| &mut self.nodes[inode].content) {
            Some(Content::File { real, unsynced }) => {
                unsynced
                    .iter_mut()
                    .flat_map(|unsynced| &mut unsynced.synced)
                    .zip(beginning)
                    .for_each(|(byte, new)| *byte = *new);
                File::options()
                    .write(true)
                    .open(real)?
                    .write_all_at(beginning, 0)
            }
            _ => Err(io::Error::other(format!(
                "{} is not a file on the disk",
                path.display()
            ))),
        }
    }

    pub(crate) fn add_bad_block(&mut self, path: &Path, position: u64) -> io::Result<Rc<BadBlock>> {
        let block = Rc::new(BadBlock {
            file: Cell::new(Some(fs::metadata(path)?.ino())),
            position,
        });
        self.bad_blocks.push(Rc::clone(&block));
        Ok(block)
    }

    fn bad_blocks_of(&self, inode: Inode) -> impl Iterator<Item = &Rc<BadBlock>> {
        self.bad_blocks.iter().filter(move |block| {
            block
                .file
                .get()
                .and_then(|real| self.to_simulated_inode(real))
                == Some(inode)
        })
    }

    pub(super) fn is_unreadable(&self, inode: Inode, bytes: Range<u64>) -> bool {
        self.bad_blocks_of(inode).any(|block| {
            block.position < bytes.end && bytes.start < block.position + BLOCK_BYTES as u64
        })
    }

    pub(super) fn before_truncation(
        &mut self,
        inode: Inode,
        len: u64,
        now_ns: u64,
    ) -> io::Result<()> {
        self.bad_blocks_of(inode)
            .filter(|block| block.position >= len)
            .for_each(|block| block.clear());
        if let Some(unsynced) = self.unsynced_content(inode) {
            unsynced.written_back = unsynced.written_back.min(len as usize);
        }
        self.before_write(inode, now_ns)
    }

    pub(super) fn real_file(&self, inode: Inode) -> io::Result<File> {
        match &self.nodes[inode].content {
            Content::File { real, .. } => File::options().read(true).write(true).open(real),
            Content::Directory(_) => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    pub(super) fn modified_ns(&mut self, inode: Inode) -> &mut u64 {
        &mut self.nodes[inode].modified_ns
    }

    /// Begins to sync one file or directory, or with `None` the whole disk.
    pub(super) fn begin_sync(&mut self, only: Option<Inode>) -> io::Result<PendingSync> {
        let mut nodes = Vec::new();
        for inode in only.map_or(0..self.nodes.len(), |inode| inode..inode + 1) {
            match &self.nodes[inode].content {
                Content::Directory(_) => nodes.push((inode, None)),
                Content::File {
                    real,
                    unsynced: Some(_),
                } => nodes.push((inode, Some(fs::read(real)?))),
                Content::File { unsynced: None, .. } => {}
            }
        }
        Ok(PendingSync {
            at: self.tick(),
            nodes,
        })
    }

    /// Makes durable what `sync` captured when it began. Later writes remain unsynced.
    pub(super) fn end_sync(&mut self, sync: PendingSync) {
        let mut directories = BTreeSet::new();
        for (inode, content) in sync.nodes {
            let node = &mut self.nodes[inode];
            match &mut node.content {
                Content::Directory(_) => directories.extend([inode]),
                Content::File { unsynced, .. } if node.synced_at < sync.at => {
                    node.synced_at = sync.at;
                    let content_if_written_since = content.filter(|_| node.written_at > sync.at);
                    *unsynced = content_if_written_since.map(|synced| Unsynced {
                        sizes: vec![synced.len()],
                        synced,
                        written_back: 0,
                    });
                }
                // A sync that began later has already ended.
                Content::File { .. } => {}
            }
        }

        if !directories.is_empty() {
            self.persist_dir_changes(|change| {
                change.at < sync.at
                    && change
                        .names
                        .iter()
                        .any(|((parent, _), _)| directories.contains(parent))
            });
        }
    }

    /// Persists the chosen directory changes, and the earlier ones that they depend on.
    fn persist_dir_changes(&mut self, mut is_chosen: impl FnMut(&DirChange) -> bool) {
        let mut needed: BTreeSet<EntryName> = BTreeSet::new();
        let mut stored = Vec::new();
        for change in std::mem::take(&mut self.unsynced).into_iter().rev() {
            if is_chosen(&change) || change.names.iter().any(|(name, _)| needed.contains(name)) {
                needed.extend(change.names.iter().map(|(name, _)| name.clone()));
                stored.push(change);
            } else {
                self.unsynced.push(change);
            }
        }
        self.unsynced.reverse();
        for ((parent, name), target) in stored.into_iter().rev().flat_map(|change| change.names) {
            if let Content::Directory(names) = &mut self.nodes[parent].content {
                match target {
                    Some(inode) => names.insert(name, inode),
                    None => names.remove(&name),
                };
            }
        }
    }

    /// Simulates a power cut by dropping random unsynced data. No process may have the disk open.
    pub(super) fn cut_power(&mut self, outage_seed: u64, random: &mut Random) -> io::Result<()> {
        // A journaling file system usually persists directory entries before file content.
        let names_kept_of_4 = [0, 2, 3, 4, 4][random.below(5) as usize];
        let loss = ContentLoss::choose(outage_seed, random);
        self.persist_dir_changes(|_| random.below(4) < names_kept_of_4);

        let mut image = DiskImage::default();
        // Walk the tree from the root, which is inode 0.
        let mut to_visit = vec![(PathBuf::new(), 0)];
        let mut bad_blocks = Vec::new();
        while let Some((path, inode)) = to_visit.pop() {
            bad_blocks.extend(
                self.bad_blocks_of(inode)
                    .map(|block| (self.root.join(&path), Rc::clone(block))),
            );

            let content = match &self.nodes[inode].content {
                Content::Directory(names) => {
                    to_visit.extend(names.iter().map(|(name, &inode)| (path.join(name), inode)));
                    None
                }
                Content::File {
                    real,
                    unsynced: None,
                } => Some(fs::read(real)?),
                Content::File {
                    real,
                    unsynced: Some(unsynced),
                } => Some(loss.apply(&path, unsynced, fs::read(real)?, random)),
            };

            if inode != 0 {
                image
                    .0
                    .insert(path, (content, self.nodes[inode].modified_ns));
            }
        }

        self.restore(&image)?;
        for (path, block) in bad_blocks {
            let file = fs::metadata(path)?;
            block
                .file
                .set((block.position < file.len()).then_some(file.ino()));
            self.bad_blocks.push(block);
        }

        Ok(())
    }

    /// Takes a snapshot of the disk, including unsynced data.
    pub(crate) fn image(&self) -> io::Result<DiskImage> {
        let mut image = DiskImage::default();
        let mut unvisited = vec![PathBuf::new()];
        while let Some(directory) = unvisited.pop() {
            for entry in fs::read_dir(self.root.join(&directory))? {
                let entry = entry?;
                let path = directory.join(entry.file_name());
                let content = if entry.file_type()?.is_dir() {
                    None
                } else {
                    Some(fs::read(entry.path())?)
                };
                unvisited.extend(content.is_none().then(|| path.clone()));

                image.0.insert(
                    path,
                    (
                        content,
                        self.inode(&entry.path())
                            .map_or(0, |inode| self.nodes[inode].modified_ns),
                    ),
                );
            }
        }

        Ok(image)
    }

    /// Restores the disk from a snapshot, as fully synced. No process may have the disk open.
    pub(crate) fn restore(&mut self, image: &DiskImage) -> io::Result<()> {
        self.bad_blocks.drain(..).for_each(|block| block.clear());
        (self.nodes, self.by_real_inode, self.unsynced) = Default::default();
        for directory in [self.root.clone(), self.hard_links()] {
            if directory.exists() {
                fs::remove_dir_all(&directory)?;
            }
            fs::create_dir_all(&directory)?;
        }
        self.adopt(&self.root.clone(), 0)?;
        for (path, (content, modified_ns)) in &image.0 {
            let path = self.root.join(path);
            match content {
                Some(content) => fs::write(&path, content)?,
                None => fs::create_dir(&path)?,
            }
            self.created(&path, *modified_ns)?;
        }
        self.persist_dir_changes(|_| true);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(disk: &mut Disk, name: &str, content: &str) {
        let path = disk.root.join(name);
        if !path.exists() {
            fs::write(&path, "").expect("created");
            disk.created(&path, 0).expect("noted");
        }
        disk.before_write(disk.inode(&path).expect("known"), 0)
            .expect("noted");
        fs::write(path, content).expect("written");
    }

    fn begin_sync(disk: &mut Disk, name: &str) -> PendingSync {
        disk.begin_sync(disk.inode(&disk.root.join(name)))
            .expect("read")
    }

    fn sync(disk: &mut Disk, name: &str) {
        let sync = begin_sync(disk, name);
        disk.end_sync(sync);
    }

    fn rename(disk: &mut Disk, from: &str, to: &str) {
        let from = disk.root.join(from);
        let to = disk.root.join(to);
        fs::rename(&from, &to).expect("renamed");
        disk.renamed(&from, &to).expect("noted");
    }

    /// Returns every disk state that a power cut after `work` can leave.
    fn states_after_power_cut(work: impl Fn(&mut Disk)) -> Vec<String> {
        let outcome = |seed: u64| {
            let folder = tempfile::tempdir().expect("a directory");
            let mut disk = Disk::new(folder.path().join("disk")).expect("a disk");
            work(&mut disk);
            disk.cut_power(!seed, &mut Random::new(seed)).expect("cut");
            let file = |(path, (content, _)): (PathBuf, (Option<Vec<u8>>, u64))| {
                format!(
                    "{}={}",
                    path.display(),
                    String::from_utf8_lossy(&content.unwrap_or_default())
                )
            };

            disk.image()
                .expect("read")
                .0
                .into_iter()
                .map(file)
                .collect::<Vec<_>>()
                .join(" ")
        };

        (0..200)
            .map(outcome)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect()
    }

    #[test]
    fn file_and_directory_each_need_an_fsync() {
        let synced = |names: &'static [&str]| {
            states_after_power_cut(move |disk| {
                write(disk, "a", "1");
                names.iter().for_each(|name| sync(disk, name));
            })
        };
        assert_eq!(synced(&["a", ""]), ["a=1"]);
        assert_eq!(synced(&["a"]), ["", "a=1"]);
        assert_eq!(synced(&[""]), ["a=", "a=\0", "a=1"]);
    }

    #[test]
    fn a_sync_does_not_cover_what_is_written_while_it_runs() {
        let found = states_after_power_cut(|disk| {
            write(disk, "a", "1");
            sync(disk, "");
            let running = begin_sync(disk, "a");
            write(disk, "a", "2");
            disk.end_sync(running);
        });
        assert_eq!(found, ["a=1", "a=2"]);
    }

    #[test]
    fn directory_changes_may_reorder_but_never_overwrite_a_renamed_file() {
        let found = states_after_power_cut(|disk| {
            write(disk, "a", "old");
            ["a", ""].iter().for_each(|name| sync(disk, name));
            rename(disk, "a", "b");
            write(disk, "a", "");
            write(disk, "c", "");
        });
        assert_eq!(
            found,
            [
                "a= b=old",
                "a= b=old c=",
                "a=old",
                "a=old c=",
                "b=old",
                "b=old c="
            ]
        );
    }
}
