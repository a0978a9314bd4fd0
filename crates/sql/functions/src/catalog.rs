//! The list of all functions.

use std::sync::LazyLock;

use crate::aggregate;
use crate::function::Function;
use crate::scalar::{
    arrays, bytes, conditional, dates, json, lambdas, maps, math, regex, strings, tables, urls,
};

/// Returns every function, in the order of their names.
pub fn functions() -> &'static [Function] {
    static ALL: LazyLock<Vec<Function>> = LazyLock::new(|| {
        let mut all = [
            aggregate::FUNCTIONS,
            arrays::FUNCTIONS,
            bytes::CONVERSIONS,
            bytes::FUNCTIONS,
            conditional::FUNCTIONS,
            conditional::MISC_FUNCTIONS,
            dates::FUNCTIONS,
            json::FUNCTIONS,
            lambdas::FUNCTIONS,
            maps::FUNCTIONS,
            math::FUNCTIONS,
            math::MISC_FUNCTIONS,
            regex::FUNCTIONS,
            strings::FUNCTIONS,
            tables::FUNCTIONS,
            urls::FUNCTIONS,
        ]
        .concat();
        all.sort_by_key(|function| function.name);
        all
    });

    &ALL
}

pub fn function(name: &str) -> Option<&'static Function> {
    let name = name.to_ascii_uppercase();
    functions()
        .binary_search_by(|function| function.name.cmp(&name))
        .ok()
        .map(|index| &functions()[index])
}
