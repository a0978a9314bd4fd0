//! The table functions, which turn one row into many.

use ottla_sql_language::Value;

use crate::arguments::Arguments;
use crate::failure::Outcome;
use crate::function::{Function, functions};
use crate::limits::add_element_size;

pub(crate) const FUNCTIONS: &[Function] = functions! { "TABLE":
    "CUBE_EXPLODE" ["ARRAY<T> columns -> ARRAY<T>"] "Gives a row for each way to replace some of an array's elements by NULL." Table(cube);
    "EXPLODE" ["ARRAY<DECIMAL> input -> DECIMAL", "ARRAY<T> list -> T"] "Gives a row for each element of an array."
        Table(|a| Ok(a.items(0).to_vec()));
};

/// Enumerates combinations as a bitmask over the non-NULL elements, last element lowest.
fn cube(arguments: Arguments) -> Outcome<Vec<Value>> {
    let columns = arguments.items(0);
    let mut rows = Vec::new();
    let mut row = vec![Value::Null; columns.len()];
    let mut size = 0;
    loop {
        let next = Value::array(row.iter().cloned());
        add_element_size(&next, &mut size)?;
        rows.push(next);
        let Some(lowest) = row
            .iter()
            .zip(columns)
            .rposition(|(shown, column)| shown.is_null() && !column.is_null())
        else {
            return Ok(rows);
        };
        row[lowest] = columns[lowest].clone();
        row[lowest + 1..].fill(Value::Null);
    }
}
