//! Scalar and table functions, by category.

pub(crate) mod arrays;
pub(crate) mod bytes;
pub(crate) mod conditional;
pub(crate) mod dates;
pub(crate) mod json;
mod json_text;
pub(crate) mod lambdas;
pub(crate) mod maps;
pub(crate) mod math;
pub(crate) mod regex;
pub(crate) mod strings;
pub(crate) mod tables;
mod uri;
pub(crate) mod urls;
