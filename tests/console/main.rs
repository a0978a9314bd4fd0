//! The web console through its API, on real processes.

mod examples;
mod fixture;
mod pages;
mod records;
mod rules;
mod serving;
