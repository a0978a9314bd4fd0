//! Computes the columns of a record. Each is a jq filter, as in `ottla consume --select`.

use std::time::{Duration, Instant};

use ottla_client_core::ConsumerRecord;
use ottla_record_tools::lens::{RecordInspector, Search};
use ottla_record_tools::query::Query;
use serde_json::Value;

use super::filter::{MAX_TIME_FOR_FETCH, searched_fields};
use crate::call::ApiCall;
use crate::fields::Fields;
use crate::problem::{Cause, Problem, Result, to_sentence};

const MAX_COLUMNS: usize = 32;
const MAX_SEARCHED_COLUMNS: usize = 8;

/// A column's name, and its JSON in one record. Several outputs are an array, and none is null.
pub(crate) type Cell = (String, Vec<u8>);

struct Column {
    name: String,
    query: Query,
}

pub(crate) struct Columns {
    columns: Vec<Column>,
    /// The first so many were chosen, and the others are fields of the search.
    chosen: usize,
    /// It decodes as for a condition, so that 64-bit integers of Protobuf are numbers.
    lens: RecordInspector,
    /// The time spent since the last check.
    spent: Duration,
    failure: Option<Problem>,
}

impl Columns {
    /// Returns `None` if the request has no columns. `lens` builds the inspector for a search.
    pub(crate) fn read(
        call: &ApiCall,
        lens: impl FnOnce(&Search) -> RecordInspector,
    ) -> Result<Option<Columns>> {
        let chosen = call.items("columns")?;
        if chosen.len() > MAX_COLUMNS {
            let problem =
                Cause::Limit.because(format!("there are more than {MAX_COLUMNS} columns"));
            return Err(problem.advise("remove some"));
        }

        let mut columns = Vec::new();
        for column in chosen {
            let name = column.text("name")?.to_owned();
            let query = Query::compile_selection(column.text("select")?).map_err(|why| {
                Cause::Invalid.because(format!("the column '{name}' is not valid: {why}"))
            })?;
            columns.push(Column { name, query });
        }

        if call.flag("showsSearched")? {
            let fields = searched_fields(call.value("filter"))?;
            for (name, select) in fields.into_iter().take(MAX_SEARCHED_COLUMNS) {
                if columns.iter().all(|column| column.name != name)
                    && let Ok(query) = Query::compile_selection(&select)
                {
                    columns.push(Column { name, query });
                }
            }
        }

        if columns.is_empty() {
            return Ok(None);
        }
        let condition = Search::from_condition("true").map_err(|why| Cause::Failed.because(why))?;
        Ok(Some(Columns {
            columns,
            chosen: chosen.len(),
            lens: lens(&condition),
            spent: Duration::ZERO,
            failure: None,
        }))
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().map(|column| column.name.as_str())
    }

    /// Returns a record's cells. Some are missing if [`Columns::check`] is going to fail.
    pub(crate) async fn cells(&mut self, record: &ConsumerRecord) -> Vec<Cell> {
        self.lens.decode(record).await;

        let mut cells = Vec::new();
        for Column { name, query } in &mut self.columns {
            if self.failure.is_some() {
                break;
            }

            let began = Instant::now();
            let outputs = query.select(&self.lens.view(record), false);
            self.spent += began.elapsed();

            let why = match outputs {
                Err(reason) => Some(reason.to_string()),
                Ok(_) if self.spent > MAX_TIME_FOR_FETCH => Some("it is too slow".to_owned()),
                Ok(outputs) => {
                    cells.push((name.clone(), as_one_value(outputs)));
                    None
                }
            };
            self.failure = why.map(|why| {
                let message = format!("the column '{name}' was stopped, because {why}");
                Cause::Limit.because(message).advise("simplify it")
            });

            // A request can only be cancelled while it waits.
            tokio::task::yield_now().await;
        }

        cells
    }

    /// Fails if a column has exceeded a limit, and resets the time that the columns have spent.
    pub(crate) fn check(&mut self) -> Result<()> {
        self.spent = Duration::ZERO;
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Returns why chosen columns have empty cells, such as a misspelt field.
    pub(crate) fn remarks(&self) -> impl Iterator<Item = String> {
        self.columns[..self.chosen]
            .iter()
            .flat_map(|column| column.query.notices("a column"))
            .map(|notice| to_sentence(&notice))
    }
}

fn as_one_value(mut outputs: Vec<Vec<u8>>) -> Vec<u8> {
    if outputs.len() > 1 {
        return [&b"["[..], &outputs.join(&b','), b"]"].concat();
    }
    outputs.pop().unwrap_or_else(|| b"null".to_vec())
}

/// Returns the cells as a JSON object. It joins text, because parsing could round a number.
pub(crate) fn as_object(cells: &[Cell]) -> String {
    let member = |(name, json): &Cell| {
        format!(
            "{}:{}",
            Value::from(name.as_str()),
            String::from_utf8_lossy(json)
        )
    };
    let members: Vec<String> = cells.iter().map(member).collect();
    format!("{{{}}}", members.join(","))
}
