//! Corrupts a machine's files, and restores those that the cluster cannot repair.
//!
//! The cluster must repair a corrupt segment if another replica has its records. The simulator
//! restores other files itself, as if from a backup. Nodes must never serve corrupt data.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context, Result};

use crate::chance::pick;
use crate::checker::PartitionKey;
use crate::checker::segments::list_dir;
use crate::damage::{self, Damage, FileKind};
use crate::kernel::disk::{BLOCK_BYTES, Disk};
use crate::world::World;

/// The maximum number of tries, since a random corruption may change no relevant byte.
const ATTEMPTS: usize = 8;

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension()
        .is_some_and(|extension| extensions.iter().any(|wanted| extension == *wanted))
}

/// Returns the files with these extensions in a log, except those of its last segment.
fn closed_segment_files(directory: &Path, extensions: &[&str]) -> Vec<PathBuf> {
    let mut files = list_dir(directory);
    let active = files
        .iter()
        .rfind(|path| has_extension(path, &["log"]))
        .cloned()
        .unwrap_or_default();
    files.retain(|path| has_extension(path, extensions) && path.file_stem() < active.file_stem());
    files
}

fn segment_offset_range(segment: &Path) -> Option<RangeInclusive<i64>> {
    let batches = damage::batches(&std::fs::read(segment).ok()?);
    Some(*batches.first()?.1.start()..=*batches.last()?.1.end())
}

impl World<'_> {
    /// Corrupts a replica or metadata log file on a machine. Returns false if no file is suitable.
    pub(crate) fn damage(
        &mut self,
        index: usize,
        part: FileKind,
        is_unreadable: bool,
        topic: &str,
        partition: i32,
    ) -> Result<bool> {
        let machine = &self.machines[index];
        let image = self.checker.image();
        let Some(key) = image.topics.topic(topic).map(|topic| (topic.id, partition)) else {
            return Ok(false);
        };

        let mut replicas = machine
            .log_dirs()
            .into_iter()
            .map(|log_dir| log_dir.join(format!("{topic}-{partition}")));
        let directory = if part == FileKind::Metadata {
            Some(machine.metadata_log())
        } else {
            replicas.find(|replica| replica.exists())
        };
        let Some(directory) = directory else {
            return Ok(false);
        };

        let files_with = |extension| {
            list_dir(&directory)
                .into_iter()
                .filter(move |path| has_extension(path, &[extension]))
        };

        let mut files: Vec<PathBuf> = match part {
            // Corrupt one replica only: with two, repairability depends on the node's logic.
            _ if part.is_segment() && self.damaged_segment(key).is_some() => Vec::new(),
            // Recovery reads the newest segments.
            _ if part.is_segment() && is_unreadable && machine.life.is_none() => {
                files_with("log").rev().take(2).collect()
            }
            FileKind::Segment | FileKind::CoordinatorSegment => {
                closed_segment_files(&directory, &["log"])
            }
            FileKind::Index => {
                closed_segment_files(&directory, &["index", "timeindex", "txnindex"])
            }
            FileKind::ProducerSnapshot => files_with("snapshot").next_back().into_iter().collect(),
            FileKind::Checkpoint => {
                let all = list_dir(&directory)
                    .into_iter()
                    .chain(directory.parent().map(list_dir).unwrap_or_default());
                all.filter(|path| path.to_string_lossy().ends_with("-checkpoint"))
                    .collect()
            }
            FileKind::Metadata => closed_segment_files(&directory, &["log"])
                .pop()
                .into_iter()
                .chain(files_with("checkpoint").next_back())
                .collect(),
        };

        files.retain(|path| {
            path.metadata().is_ok_and(|metadata| metadata.len() > 0)
                && machine.damage.iter().all(|damage| damage.path != *path)
        });

        let log: Vec<u8> = files_with("log")
            .flat_map(|path| std::fs::read(path).unwrap_or_default())
            .collect();
        let attempts = if files.is_empty() { 0 } else { ATTEMPTS };
        for _ in 0..attempts {
            let path = pick(&mut self.random, &files);
            let damage = if is_unreadable {
                self.add_bad_block(part, key, path)?
            } else {
                self.choose_damage(part, key, path, &log)?
            };

            if let Some(damage) = damage {
                let offsets = damage.offsets.as_ref().map(|(_, offsets)| offsets);
                self.log_event(
                    "fault",
                    &format!(
                        "{} is damaged, for the offsets {offsets:?}",
                        damage.path.display()
                    ),
                );

                self.disk_with(&damage.path)?
                    .overwrite(&damage.path, &damage.damaged)?;
                self.checker.record_coverage(if is_unreadable {
                    "unreadable blocks"
                } else {
                    "damaged files"
                });
                self.was_damaged = true;

                let machine = &mut self.machines[index];
                machine.damage.push(Rc::new(damage));
                machine
                    .life
                    .iter_mut()
                    .for_each(|life| life.damage.extend(machine.damage.last().cloned()));

                if part == FileKind::Metadata {
                    self.checker.stopped_cleanly.remove(&machine.id());
                } else if part.is_segment() {
                    self.checker
                        .mark_replica_damaged(machine.id(), topic, partition);
                }
                return Ok(true);
            }
        }

        Ok(false)
    }

    /// Picks a corruption of the file, without applying it. Misplaced bytes are taken from `log`.
    /// Returns `None` if it would change nothing, or would affect uncommitted records.
    fn choose_damage(
        &mut self,
        part: FileKind,
        key: PartitionKey,
        path: PathBuf,
        log: &[u8],
    ) -> Result<Option<Damage>> {
        let mut sound = std::fs::read(&path)?;
        let has_checksums = has_extension(&path, &["log", "snapshot", "checkpoint"]);
        let mut damaged = damage::corrupt(&sound, log, has_checksums, &mut self.random);
        let mut offsets = None;
        if has_extension(&path, &["log", "checkpoint"]) {
            let Some((end, hit)) = damage::damaged_range(&sound, &damaged) else {
                return Ok(None);
            };
            sound.truncate(end);
            damaged.truncate(end);
            offsets = part.is_segment().then_some((key, hit));
        } else if part == FileKind::Index {
            offsets = segment_offset_range(&path.with_extension("log")).map(|all| (key, all));
        }

        let is_committed = offsets
            .as_ref()
            .is_none_or(|(_, offsets)| self.checker.is_committed(key, *offsets.end()));
        Ok((sound != damaged && is_committed).then_some(Damage {
            part,
            path,
            sound,
            damaged,
            offsets,
            bad_block: None,
        }))
    }

    /// Makes a random block of the file unreadable. Returns `None` if it would affect uncommitted
    /// records, or no batch of a segment.
    fn add_bad_block(
        &mut self,
        part: FileKind,
        key: PartitionKey,
        path: PathBuf,
    ) -> Result<Option<Damage>> {
        let content = std::fs::read(&path)?;
        let start = self.random.below(content.len() as u64) as usize / BLOCK_BYTES * BLOCK_BYTES;
        let mut offsets =
            segment_offset_range(&path.with_extension("log")).filter(|_| part == FileKind::Index);
        if part.is_segment() {
            let mut hit = damage::batches(&content);
            hit.retain(|(bytes, _)| bytes.start < start + BLOCK_BYTES && start < bytes.end);
            let Some((first, last)) = hit.first().zip(hit.last()) else {
                return Ok(None);
            };
            offsets = Some(*first.1.start()..=*last.1.end());
        }

        if offsets
            .as_ref()
            .is_some_and(|offsets| !self.checker.is_committed(key, *offsets.end()))
        {
            return Ok(None);
        }

        let bad_block = Some(self.disk_with(&path)?.add_bad_block(&path, start as u64)?);
        Ok(Some(Damage {
            part,
            path,
            sound: Vec::new(),
            damaged: Vec::new(),
            offsets: offsets.map(|offsets| (key, offsets)),
            bad_block,
        }))
    }

    fn disk_with(&mut self, path: &Path) -> Result<&mut Disk> {
        self.kernel
            .disks
            .iter_mut()
            .find(|disk| path.starts_with(&disk.root))
            .context("a file is on no disk")
    }

    /// Returns a partition's unrepaired segment corruption, with the index of its machine.
    pub(crate) fn damaged_segment(&self, key: PartitionKey) -> Option<(usize, &Damage)> {
        let all = self
            .machines
            .iter()
            .enumerate()
            .flat_map(|(index, machine)| {
                machine.damage.iter().map(move |damage| (index, &**damage))
            });
        all.filter(|(_, damage)| {
            damage.part.is_segment() && damage.offsets.as_ref().is_some_and(|(of, _)| *of == key)
        })
        .find(|(_, damage)| damage.is_still_on_disk())
    }

    /// Returns whether a machine can repair its corrupt segment from one of the `sources`.
    pub(crate) fn can_repair(
        &self,
        index: usize,
        damage: &Damage,
        sources: impl Fn(usize) -> bool,
    ) -> bool {
        let Some((key, offsets)) = damage.offsets.as_ref().filter(|_| damage.part.is_segment())
        else {
            return false;
        };

        let image = self.checker.image();
        let Some(partition) = image
            .topics
            .topic_by_id(key.0)
            .and_then(|topic| topic.partition(key.1))
        else {
            return false;
        };

        let machine = &self.machines[index];
        let is_served = machine
            .log_dirs()
            .iter()
            .any(|log_dir| damage.path.starts_with(log_dir));
        let others = (0..self.machines.len())
            .filter(|&other| other != index && !self.machines[other].is_retired && sources(other));
        let mut replicas = others
            .filter_map(|other| self.machines[other].node())
            .filter(|node| partition.replicas.contains(&node.id));
        is_served
            && !machine.is_retired
            && partition.replicas.contains(&machine.id())
            && replicas.any(|replica| self.checker.has(&replica, *key, offsets))
    }

    /// Restores the original bytes of each corruption that `is_chosen` selects.
    pub(crate) fn undo_damage(
        &mut self,
        is_chosen: impl Fn(&Self, usize, &Damage) -> bool,
    ) -> Result<()> {
        for index in 0..self.machines.len() {
            let (chosen, left): (Vec<_>, Vec<_>) = self.machines[index]
                .damage
                .iter()
                .cloned()
                .partition(|damage| is_chosen(self, index, damage));
            self.machines[index].damage = left;

            for damage in chosen.iter().filter(|damage| damage.is_still_on_disk()) {
                self.log_event("cure", &format!("{} is put back", damage.path.display()));
                self.disk_with(&damage.path)?
                    .overwrite(&damage.path, &damage.sound)?;
                let needs_restart = damage.part.is_segment();
                self.machines[index]
                    .life
                    .iter_mut()
                    .for_each(|life| life.needs_restart |= needs_restart);
            }

            chosen
                .iter()
                .flat_map(|damage| &damage.bad_block)
                .for_each(|block| block.clear());
        }

        Ok(())
    }
}
