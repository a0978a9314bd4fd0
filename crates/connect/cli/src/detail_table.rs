//! A table whose rows each end with a long text, such as an error.

use ottla_cli::output::{self, Column, Table, TableCell, or_dash};
use ottla_cli::session::Session;

/// The long text is the last column when piped, and goes below its row on a terminal.
pub(crate) struct DetailTable {
    table: Table,
    is_below: bool,
}

impl DetailTable {
    pub(crate) fn new(session: &Session, columns: &[Column], heading: &'static str) -> DetailTable {
        let is_below = session.width().is_some();
        let last = (!is_below).then(|| output::text(heading));
        DetailTable {
            table: Table::new(columns.iter().copied().chain(last).collect::<Vec<_>>()),
            is_below,
        }
    }

    pub(crate) fn row(&mut self, mut cells: Vec<TableCell>, text: Option<String>) {
        cells.extend((!self.is_below).then(|| or_dash(&text).into()));
        self.table.row(cells);
        if let Some(text) = text.filter(|_| self.is_below) {
            self.table.note(&output::printable(&text));
        }
    }

    pub(crate) fn print(&self, session: &mut Session) -> std::io::Result<()> {
        self.table.print(session)
    }
}
