//! Prints query results, and a progress bar on terminals.

use std::io;

use indicatif::{ProgressBar, ProgressStyle};
use ottla_sql_language::{LogicalSchema, SqlType, Value};
use ottla_sql_topics::{Progress, Sink, cell_of};

use crate::screen::Screen;

pub(super) struct Printer<'a, 's> {
    screen: &'a mut Screen<'s>,
    types: Vec<SqlType>,
    pub(super) row_count: u64,
    shows_progress: bool,
    bar: Option<ProgressBar>,
}

impl<'a, 's> Printer<'a, 's> {
    pub(super) fn new(screen: &'a mut Screen<'s>) -> Printer<'a, 's> {
        let session = &*screen.session;
        let shows_progress = session.terminals.stderr && !session.quiet() && !session.compat();
        Printer {
            screen,
            types: Vec::new(),
            row_count: 0,
            shows_progress,
            bar: None,
        }
    }

    fn clear(&mut self) {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
    }
}

impl Drop for Printer<'_, '_> {
    fn drop(&mut self) {
        self.clear();
    }
}

fn is_output_a_file() -> bool {
    ottla_sys::streams::metadata(io::stdout()).is_some_and(|output| output.is_file())
}

impl Sink for Printer<'_, '_> {
    fn begin(&mut self, schema: &LogicalSchema) -> anyhow::Result<()> {
        self.clear();
        // Piped output may end up on the terminal, where the progress bar would overwrite it.
        self.shows_progress &= is_output_a_file();
        self.types = schema
            .columns
            .iter()
            .map(|column| column.sql_type.clone())
            .collect();
        Ok(self.screen.begin(schema, None)?)
    }

    fn row(&mut self, values: &[Value], is_tombstone: bool) -> anyhow::Result<()> {
        let cells = values
            .iter()
            .zip(&self.types)
            .map(|(value, sql_type)| cell_of(value, sql_type));
        self.screen.row(cells.collect(), is_tombstone)?;
        self.row_count += 1;
        Ok(())
    }

    fn flush(&mut self) -> anyhow::Result<()> {
        Ok(self.screen.flush()?)
    }

    fn end(&mut self) -> anyhow::Result<()> {
        self.clear();
        Ok(self.screen.end()?)
    }

    fn warn(&mut self, text: &str) -> anyhow::Result<()> {
        self.clear();
        Ok(self.screen.warn(text)?)
    }

    fn notice(&mut self, text: &str) -> anyhow::Result<()> {
        self.clear();
        Ok(self.screen.notice(text)?)
    }

    fn progress(&mut self, progress: Option<&Progress>) {
        if !self.shows_progress {
            return;
        }

        let message = match progress {
            Some(Progress { topic, read, total }) => {
                format!(
                    "reading {topic}: {} %",
                    u128::from(*read) * 100 / u128::from(*total).max(1)
                )
            }
            None => "working".to_owned(),
        };

        let style = || {
            ProgressStyle::with_template("{spinner} {wide_msg}")
                .unwrap_or_else(|_| ProgressStyle::default_spinner())
        };
        let bar = self
            .bar
            .get_or_insert_with(|| ProgressBar::new_spinner().with_style(style()));
        bar.set_message(message);
        bar.tick();
    }
}
