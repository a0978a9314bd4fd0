//! Exports records as JSON lines that the console producer can import.
//!
//! Invariant: the file is renamed into place only when complete and synced, and overwrites an
//! existing file only after confirmation. An export fails rather than omit records.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use ottla_client_core::{ErrorCode, PeekRequest};
use ottla_record_tools::record_json::write_line;
use ottla_sys::files;
use tempfile::TempPath;

use super::source::{FETCH_BYTES, Ranges, Scope, Source};
use crate::browse::job::{Context, Job, Reporter};

const PARTITIONS_PER_FETCH: usize = 64;

#[derive(Clone, Copy, Default)]
pub(in crate::browse) struct Tally {
    pub(in crate::browse) written: i64,
    /// The number of offsets read so far.
    pub(in crate::browse) read: i64,
    pub(in crate::browse) total: i64,
}

pub(in crate::browse) enum Report {
    Advanced(Tally),
    Ended(Result<(), String>),
}

/// A running export. Dropping it deletes the partial file.
pub(in crate::browse) struct Export {
    pub(in crate::browse) path: PathBuf,
    temporary: Option<TempPath>,
    may_replace: bool,
    pub(in crate::browse) tally: Tally,
    pub(in crate::browse) job: Job<Report>,
}

impl Export {
    /// Exports all records of the scope, or only the one at a partition and offset.
    pub(in crate::browse) fn start(
        context: &Context,
        scope: Scope,
        only: Option<(i32, i64)>,
        path: PathBuf,
        may_replace: bool,
    ) -> io::Result<Export> {
        let folder = path
            .parent()
            .filter(|folder| !folder.as_os_str().is_empty())
            .unwrap_or(Path::new("."));

        // Check the directory first, so that the error does not name the temporary file.
        folder.metadata()?;

        // Records are private, but a file that is replaced keeps its permissions.
        let mode = path.metadata().ok().and_then(|old| files::mode(&old));
        let mut options = files::options_with_mode(mode.unwrap_or(0o600) & 0o777);
        options.write(true).create_new(true);

        let (file, temporary) = tempfile::Builder::new()
            .prefix(".ottla-export-")
            .make_in(folder, |name| options.open(name))?
            .into_parts();
        let job = context.start(move |context, reporter| {
            Box::pin(async move {
                let ended = write(Source::new(context, scope), only, file, &reporter).await;
                reporter.report(Report::Ended(ended));
            })
        });
        Ok(Export {
            path,
            temporary: Some(temporary),
            may_replace,
            tally: Tally::default(),
            job,
        })
    }

    /// Returns the result once the export has ended.
    pub(in crate::browse) fn update(&mut self) -> Option<Result<(), String>> {
        loop {
            match self.job.take()? {
                Report::Advanced(tally) => self.tally = tally,
                Report::Ended(Ok(())) if self.tally.written == 0 => {
                    return Some(Err("there is no record to export".to_owned()));
                }
                Report::Ended(Ok(())) => {
                    let temporary = self.temporary.take()?;
                    let named = if self.may_replace {
                        temporary.persist(&self.path)
                    } else {
                        temporary.persist_noclobber(&self.path)
                    };
                    return Some(named.map_err(|failure| failure.error.to_string()));
                }
                Report::Ended(failed) => return Some(failed),
            }
        }
    }
}

/// Writes the matching records to `file` and syncs it. `only` limits the export to the record at
/// one partition and offset.
async fn write(
    mut source: Source,
    only: Option<(i32, i64)>,
    mut file: File,
    reporter: &Reporter<Report>,
) -> Result<(), String> {
    source.forget_partitions();
    let mut unread = loop {
        match only {
            Some((partition, offset)) => break Ranges::from([(partition, offset..offset + 1)]),
            None => match source.bounds().await {
                Ok(bounds) => break bounds,
                Err(problem) => reporter.report_and_wait(problem).await,
            },
        }
    };

    let left = |unread: &Ranges| {
        unread
            .values()
            .map(|range| range.end - range.start)
            .sum::<i64>()
    };
    let mut tally = Tally {
        total: left(&unread),
        ..Tally::default()
    };
    let mut lines = Vec::new();
    let mut first_topic_id = None;

    loop {
        unread.retain(|_, range| !range.is_empty());
        tally.read = tally.total - left(&unread);
        reporter.report(Report::Advanced(tally));

        if unread.is_empty() {
            return file
                .write_all(&lines)
                .and_then(|()| file.sync_all())
                .map_err(|error| error.to_string());
        }

        let wanted = unread.iter().map(|(&partition, range)| PeekRequest {
            partition,
            offset: range.start,
            max_bytes: FETCH_BYTES,
        });

        let fetched = match source
            .fetch(&wanted.take(PARTITIONS_PER_FETCH).collect::<Vec<_>>())
            .await
        {
            Ok(fetched) => fetched,
            Err(error) if error.is(ErrorCode::OffsetOutOfRange) => {
                return Err("records were deleted before they were read".to_owned());
            }
            Err(error) => {
                reporter.report_and_wait(source.explain(&error)).await;
                continue;
            }
        };

        let is_recreated = source
            .topic_id()
            .await
            .is_ok_and(|id| *first_topic_id.get_or_insert(id) != id);
        if is_recreated {
            return Err("the topic was deleted and created again".to_owned());
        }

        for mut peeked in fetched {
            let Some(range) = unread.get_mut(&peeked.partition()) else {
                continue;
            };
            while peeked.position() < range.end
                && let Some(record) = source.next(&mut peeked)?
            {
                if !range.contains(&record.offset) {
                    continue;
                }

                // The export keeps the raw bytes, so only a search needs the schemas.
                if source.scope.search.is_none() || source.matches_search(&record).await {
                    write_line(&mut lines, &(&record).into());
                    tally.written += 1;
                }

                if let Some(outage) = source.lens.outage() {
                    return Err(format!("the search needs the schema registry: {outage}"));
                }

                if lines.len() >= 1 << 16 {
                    file.write_all(&lines).map_err(|error| error.to_string())?;
                    lines.clear();
                }
            }

            range.start = peeked.position().clamp(range.start, range.end);
        }

        if let Some(failure) = source
            .damage
            .take()
            .or(source.lens.failure().map(str::to_owned))
        {
            return Err(failure);
        }
    }
}
