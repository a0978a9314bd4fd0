//! End-to-end tests of the web console's API.

mod ad_hoc;
mod advice;
mod clusters;
mod columns;
mod examples;
mod fixture;
mod formats;
mod groups;
mod internal_topics;
mod pages;
mod parsers;
mod previews;
mod produce;
mod records;
mod rules;
mod serving;
mod tiered;
