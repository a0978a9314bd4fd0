//! The web console through its API, on real processes.

mod examples;
mod fixture;
mod groups;
mod kept;
mod pages;
mod parsers;
mod previews;
mod records;
mod rules;
mod serving;
